//! Works off the topic `jobs` as a member of the share group `workers`. Start it several times:
//! each record goes to one member, however few partitions there are. A new group starts at the end.

use std::time::Duration;

use ottla_client::{Client, ClientConfig, ShareConsumerConfig, Text};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(ClientConfig::from_env()).await?;
    let mut worker = client.share_consumer(ShareConsumerConfig::new("workers", ["jobs"]));
    loop {
        for job in worker.receive(Duration::from_secs(5)).await? {
            match job.deserialize::<String>(Text) {
                Ok(text) => {
                    println!("attempt {}: {text}", job.delivery_count);
                    worker.accept(&job);
                }
                // Another attempt would fail, too. `release` asks for one.
                Err(_) => worker.reject(&job),
            }
        }
        if let Err(error) = worker.commit().await {
            eprintln!("{error}");
        }
    }
}
