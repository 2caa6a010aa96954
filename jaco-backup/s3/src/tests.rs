//! Tests the client against a store on the loopback interface.

use jaco_model::model::Timestamp;

use crate::{
    BucketClient, ListDepth,
    testing::{FakeStore, access_key},
};

#[tokio::test]
async fn the_bucket_can_be_in_the_host_name() {
    let (store, client) = FakeStore::start("right").await;
    let mut bucket = client.bucket().clone();
    let address =
        std::mem::replace(&mut bucket.authority, "store.test".to_owned()).parse().unwrap();
    let mut client = BucketClient::new(bucket, true, access_key("right"), || Timestamp(0)).unwrap();
    let http = jaco_https::configure_client(Vec::new()).unwrap().no_proxy();
    client.http =
        http.resolve("backups.store.test", address).resolve("store.test", address).build().unwrap();
    client.upload("file", "content".into()).await.unwrap();
    assert_eq!(store.names(), ["jaco/file"]);
    assert!(client.list("", ListDepth::OneLevel).await.unwrap().contains_key("file"));
    assert_eq!(client.download("file", Some(3..99)).await.unwrap(), b"tent");
}

#[tokio::test]
async fn the_token_of_a_temporary_key_is_sent_and_signed() {
    // The store accepts a signature that covers a token only together with that token.
    let (store, client) = FakeStore::start("right\ntoken").await;
    client.upload("file", "content".into()).await.unwrap();
    assert_eq!(store.names(), ["jaco/file"]);
}
