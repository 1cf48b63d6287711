//! Configures the clients of S3, GCS and Azure. Without credentials each would ask its cloud's
//! instance metadata service, so that is refused unless a setting allows it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::str::FromStr;
use std::time::Duration;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};

use crate::AnyStore;

/// How to reach a cloud's store. Names are those of the crate `object_store`, in any case.
#[derive(Default)]
pub struct Access {
    /// Of these, only the cloud's own count: `AWS_…`, `GOOGLE_…` or `AZURE_…`.
    pub environment: Vec<(String, String)>,
    /// They override the environment, and later ones override earlier ones.
    pub options: Vec<(String, String)>,
    pub uses_instance_metadata: bool,
}

impl Access {
    /// Changes with the options, and with the key files of GCS. The library itself reads the token
    /// files of the other clouds again. Blocks.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.options.hash(&mut hasher);
        for (name, path) in self.environment.iter().chain(&self.options) {
            if let Ok(GoogleConfigKey::ServiceAccount | GoogleConfigKey::ApplicationCredentials) =
                name.to_ascii_lowercase().parse()
            {
                std::fs::metadata(path)
                    .and_then(|it| it.modified())
                    .ok()
                    .hash(&mut hasher);
            }
        }
        hasher.finish()
    }
}

struct Cloud {
    prefix: &'static str,
    /// The sets of options that are credentials.
    credentials: &'static [&'static [&'static str]],
}

const S3: Cloud = Cloud {
    prefix: "AWS_",
    credentials: &[
        &["aws_access_key_id", "aws_secret_access_key"],
        &["aws_web_identity_token_file", "aws_role_arn"],
    ],
};
const GCS: Cloud = Cloud {
    prefix: "GOOGLE_",
    credentials: &[
        &["google_service_account"],
        &["google_service_account_key"],
        &["google_application_credentials"],
    ],
};
const AZURE: Cloud = Cloud {
    prefix: "AZURE_",
    credentials: &[
        &["azure_storage_account_key"],
        &["azure_storage_sas_key"],
        &["azure_client_id", "azure_tenant_id", "azure_client_secret"],
        &[
            "azure_client_id",
            "azure_tenant_id",
            "azure_federated_token_file",
        ],
    ],
};

impl Cloud {
    fn options<K: FromStr + PartialEq>(&self, access: &Access) -> Result<Vec<(K, String)>, String> {
        let key = |name: &str| name.to_ascii_lowercase().parse::<K>().ok();
        let mut options = Vec::new();
        // Sorted, so that `AWS_ENDPOINT_URL_S3` overrides `AWS_ENDPOINT_URL`.
        for (name, value) in std::collections::BTreeSet::from_iter(&access.environment) {
            let key = key(name).filter(|_| name.starts_with(self.prefix) && !value.is_empty());
            options.extend(key.map(|key| (key, value.clone())));
        }
        for (name, value) in &access.options {
            let key = key(name).ok_or_else(|| format!("this store has no option {name}"))?;
            options.push((key, value.clone()));
        }
        let has = |name: &&str| key(name).is_some_and(|key| options.iter().any(|it| it.0 == key));
        if access.uses_instance_metadata || self.credentials.iter().any(|it| it.iter().all(has)) {
            return Ok(options);
        }
        let choices: Vec<_> = self.credentials.iter().map(|it| it.join(" and ")).collect();
        Err(format!(
            "there are no credentials; set {}, or instance_metadata = true",
            choices.join(", or ").to_uppercase()
        ))
    }
}

pub(crate) fn open(scheme: &str, bucket: &str, access: &Access) -> Result<AnyStore, String> {
    // Fails only if the process has one already.
    #[allow(
        deprecated,
        reason = "it lacks post-quantum algorithms, as all TLS here does"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Brokers go on retrying, and report meanwhile.
    let retry = RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_secs(10),
        ..RetryConfig::default()
    };
    let store = match scheme {
        "s3" => s3(access)?
            .with_retry(retry)
            .with_bucket_name(bucket)
            .build()
            .map(|it| Box::new(it) as AnyStore),
        "gs" => {
            let mut builder = GoogleCloudStorageBuilder::new().with_retry(retry);
            for (key, value) in GCS.options::<GoogleConfigKey>(access)? {
                builder = builder.with_config(key, value);
            }
            builder
                .with_bucket_name(bucket)
                .build()
                .map(|it| Box::new(it) as AnyStore)
        }
        "az" => {
            let mut builder = MicrosoftAzureBuilder::new().with_retry(retry);
            for (key, value) in AZURE.options(access)? {
                if key == AzureConfigKey::Endpoint {
                    builder = builder.with_allow_http(is_plaintext(&value)?);
                }
                builder = builder.with_config(key, value);
            }
            builder
                .with_container_name(bucket)
                .build()
                .map(|it| Box::new(it) as AnyStore)
        }
        _ => return Err("the URL must begin with s3://, gs://, az:// or file://".to_owned()),
    };
    store.map_err(|error| crate::io_error(error).to_string())
}

/// TLS protects the body, so its SHA-256 is not signed then: that is most of an upload's CPU time.
fn s3(access: &Access) -> Result<AmazonS3Builder, String> {
    let (mut options, mut builder) = (
        S3.options(access)?,
        AmazonS3Builder::new().with_unsigned_payload(true),
    );
    for (key, value) in &mut options {
        if let AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint = key {
            // The library prefers one of the two names, wherever that was set.
            *key = AmazonS3ConfigKey::Endpoint;
            let is_plaintext = is_plaintext(value)?;
            builder = builder
                .with_allow_http(is_plaintext)
                .with_unsigned_payload(!is_plaintext);
        }
    }
    Ok(options
        .into_iter()
        .fold(builder, |it, (key, value)| it.with_config(key, value)))
}

fn is_plaintext(endpoint: &str) -> Result<bool, String> {
    match reqwest::Url::parse(endpoint)
        .as_ref()
        .map(reqwest::Url::scheme)
    {
        Ok("http") => Ok(true),
        Ok("https") => Ok(false),
        _ => Err("the endpoint must be a URL that begins with https:// or http://".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(names: &[&str]) -> Vec<(String, String)> {
        names
            .iter()
            .map(|it| (it.to_uppercase(), "x".to_owned()))
            .collect()
    }

    fn needs_whole_credentials<K: FromStr + PartialEq>(cloud: &Cloud) {
        for names in cloud.credentials {
            let mut access = Access {
                environment: pairs(names),
                ..Access::default()
            };
            assert!(cloud.options::<K>(&access).is_ok(), "{names:?}");
            access.environment.pop();
            let refusal = cloud.options::<K>(&access).err().unwrap();
            assert!(refusal.contains("instance_metadata"), "{refusal}");
        }
    }

    #[test]
    fn a_body_is_signed_without_tls_or_on_request() {
        for (more, expected) in [
            ("", "true"),
            ("AWS_ENDPOINT=http://127.0.0.1:1", "false"),
            (
                "AWS_UNSIGNED_PAYLOAD=false\nAWS_ENDPOINT=https://127.0.0.1:1",
                "false",
            ),
        ] {
            let access = Access {
                environment: pairs(S3.credentials[0]),
                options: crate::parse_options(more).unwrap(),
                ..Access::default()
            };
            let found = s3(&access)
                .unwrap()
                .get_config_value(&AmazonS3ConfigKey::UnsignedPayload);
            assert_eq!(found.as_deref(), Some(expected), "{more}");
        }
    }

    #[test]
    fn options_without_whole_credentials_are_refused() {
        needs_whole_credentials::<AmazonS3ConfigKey>(&S3);
        needs_whole_credentials::<GoogleConfigKey>(&GCS);
        needs_whole_credentials::<AzureConfigKey>(&AZURE);
    }

    #[test]
    fn an_unknown_option_is_refused_and_an_unrelated_variable_is_ignored() {
        let mut access = Access {
            environment: pairs(&["endpoint", "aws_pager"]),
            options: pairs(S3.credentials[0]),
            ..Access::default()
        };
        assert_eq!(S3.options::<AmazonS3ConfigKey>(&access).unwrap().len(), 2);
        access.options.extend(pairs(&["regoin"]));
        assert!(
            S3.options::<AmazonS3ConfigKey>(&access)
                .unwrap_err()
                .contains("REGOIN")
        );
    }
}
