//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use crate::Text;
use crate::message::{api, parts};

api!(29, flexible 2+, DescribeAclsRequest, DescribeAclsResponse);
api!(30, flexible 2+, CreateAclsRequest, CreateAclsResponse);
api!(31, flexible 2+, DeleteAclsRequest, DeleteAclsResponse);

/// The pattern type of version 0, which has none.
const LITERAL: i8 = 3;

parts! {
    DescribeAclsRequest {
        0+ resource_type_filter: i8,
        0+ resource_name_filter: Option<Text>,
        1+ pattern_type_filter: i8 = LITERAL,
        0+ principal_filter: Option<Text>,
        0+ host_filter: Option<Text>,
        0+ operation: i8,
        0+ permission_type: i8,
    }

    DescribeAclsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ resources: Vec<DescribedAclResource>,
    }

    DescribedAclResource {
        0+ resource_type: i8,
        0+ resource_name: Text,
        1+ pattern_type: i8 = LITERAL,
        0+ acls: Vec<DescribedAcl>,
    }

    DescribedAcl {
        0+ principal: Text,
        0+ host: Text,
        0+ operation: i8,
        0+ permission_type: i8,
    }

    CreateAclsRequest {
        0+ creations: Vec<CreatableAcl>,
    }

    CreatableAcl {
        0+ resource_type: i8,
        0+ resource_name: Text,
        1+ resource_pattern_type: i8 = LITERAL,
        0+ principal: Text,
        0+ host: Text,
        0+ operation: i8,
        0+ permission_type: i8,
    }

    CreateAclsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<CreatedAcl>,
    }

    CreatedAcl {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    DeleteAclsRequest {
        0+ filters: Vec<DeletedAclsFilter>,
    }

    DeletedAclsFilter {
        0+ resource_type_filter: i8,
        0+ resource_name_filter: Option<Text>,
        1+ pattern_type_filter: i8 = LITERAL,
        0+ principal_filter: Option<Text>,
        0+ host_filter: Option<Text>,
        0+ operation: i8,
        0+ permission_type: i8,
    }

    DeleteAclsResponse {
        0+ throttle_time_ms: i32,
        0+ filter_results: Vec<DeletedAcls>,
    }

    DeletedAcls {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ matching_acls: Vec<DeletedAcl>,
    }

    DeletedAcl {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ resource_type: i8,
        0+ resource_name: Text,
        1+ pattern_type: i8 = LITERAL,
        0+ principal: Text,
        0+ host: Text,
        0+ operation: i8,
        0+ permission_type: i8,
    }
}
