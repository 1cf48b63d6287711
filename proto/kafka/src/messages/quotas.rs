//! `DescribeClientQuotas` and `AlterClientQuotas`.

use crate::Text;
use crate::message::{api, parts};

api!(48, flexible 1+, DescribeClientQuotasRequest, DescribeClientQuotasResponse);
api!(49, flexible 1+, AlterClientQuotasRequest, AlterClientQuotasResponse);

parts! {
    DescribeClientQuotasRequest {
        0+ components: Vec<QuotaFilter>,
        /// Whether entities with further types are left out.
        0+ strict: bool,
    }

    QuotaFilter {
        0+ entity_type: Text,
        /// 0 for the name, 1 for the default, 2 for any name.
        0+ match_type: i8,
        0+ name: Option<Text>,
    }

    DescribeClientQuotasResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ entries: Option<Vec<DescribedQuota>>,
    }

    DescribedQuota {
        0+ entity: Vec<QuotaEntity>,
        0+ values: Vec<QuotaValue>,
    }

    QuotaEntity {
        0+ entity_type: Text,
        /// `None` for the default.
        0+ entity_name: Option<Text>,
    }

    QuotaValue {
        0+ key: Text,
        0+ value: f64,
    }

    AlterClientQuotasRequest {
        0+ entries: Vec<AlteredQuota>,
        0+ validate_only: bool,
    }

    AlteredQuota {
        0+ entity: Vec<QuotaEntity>,
        0+ ops: Vec<QuotaOperation>,
    }

    QuotaOperation {
        0+ key: Text,
        0+ value: f64,
        0+ remove: bool,
    }

    AlterClientQuotasResponse {
        0+ throttle_time_ms: i32,
        0+ entries: Vec<AlteredQuotaResponse>,
    }

    AlteredQuotaResponse {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ entity: Vec<QuotaEntity>,
    }
}
