//! `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs` and `ListConfigResources`.

use crate::Text;
use crate::message::{api, parts};

api!(32, flexible 4+, DescribeConfigsRequest, DescribeConfigsResponse);
api!(33, flexible 2+, AlterConfigsRequest, AlterConfigsResponse);
api!(44, flexible 1+, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse);
api!(74, flexible 0+, ListConfigResourcesRequest, ListConfigResourcesResponse);

parts! {
    ListConfigResourcesRequest {
        /// Empty means all.
        1+ resource_types: Vec<i8>,
    }

    ListConfigResourcesResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ config_resources: Vec<ListedResource>,
    }

    ListedResource {
        0+ resource_name: Text,
        1+ resource_type: i8 = 16,
    }

    DescribeConfigsRequest {
        0+ resources: Vec<DescribedResource>,
        1+ include_synonyms: bool,
        3+ include_documentation: bool,
    }

    DescribedResource {
        0+ resource_type: i8,
        0+ resource_name: Text,
        /// `None` means all.
        0+ configuration_keys: Option<Vec<Text>>,
    }

    DescribeConfigsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<DescribedConfigs>,
    }

    DescribedConfigs {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ resource_type: i8,
        0+ resource_name: Text,
        0+ configs: Vec<DescribedConfig>,
    }

    DescribedConfig {
        0+ name: Text,
        0+ value: Option<Text>,
        0+ read_only: bool,
        1+ config_source: i8 = -1,
        0+ is_sensitive: bool,
        1+ synonyms: Vec<ConfigSynonym>,
        3+ config_type: i8,
        3+ documentation: Option<Text>,
    }

    ConfigSynonym {
        1+ name: Text,
        1+ value: Option<Text>,
        1+ source: i8,
    }

    AlterConfigsRequest {
        0+ resources: Vec<AlteredResource>,
        0+ validate_only: bool,
    }

    AlteredResource {
        0+ resource_type: i8,
        0+ resource_name: Text,
        0+ configs: Vec<AlteredConfig>,
    }

    AlteredConfig {
        0+ name: Text,
        0+ value: Option<Text>,
    }

    AlterConfigsResponse {
        0+ throttle_time_ms: i32,
        0+ responses: Vec<AlteredResourceResponse>,
    }

    AlteredResourceResponse {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ resource_type: i8,
        0+ resource_name: Text,
    }

    IncrementalAlterConfigsRequest {
        0+ resources: Vec<IncrementalResource>,
        0+ validate_only: bool,
    }

    IncrementalResource {
        0+ resource_type: i8,
        0+ resource_name: Text,
        0+ configs: Vec<IncrementalConfig>,
    }

    IncrementalConfig {
        0+ name: Text,
        /// 0 sets, 1 deletes, 2 appends, 3 subtracts.
        0+ config_operation: i8,
        0+ value: Option<Text>,
    }

    IncrementalAlterConfigsResponse {
        0+ throttle_time_ms: i32,
        0+ responses: Vec<AlteredResourceResponse>,
    }
}
