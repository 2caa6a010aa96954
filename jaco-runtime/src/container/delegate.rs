//! Engines that pass requests on to another one.
//!
//! Every method of [`ContainerRuntime`] is in the list of `for_all_methods`. From the list come the trait [`Delegate`] and the
//! engines that several users share, so no method can get lost on the way.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::model::{DiskFault, Timestamp};

use super::{
    AssignedFile, Capability, Connection, Container, ContainerLogQuery, ContainerMounts,
    ContainerRequest, ContainerRuntime, ContainerSummary, Credential, DiskSpace, EngineImage,
    EngineVersion, EngineVolume, EventStream, Exec, ExecCommand, ImageRef, Labels, LogStream,
    Network, NetworkRequest, PathInfo, PullProgress, RuntimeError, Stats, StoredImage, TarSource,
    TarStream, Volume, VolumeRequest,
};

/// Calls a macro with the signatures of all methods. The asynchronous ones return a `Result` with a [`RuntimeError`].
macro_rules! for_all_methods {
    ($macro:ident) => {
        $macro! {
            fn capabilities() -> BTreeSet<Capability>;
            fn keeps_containers() -> bool;
            fn completes_images() -> bool;
            fn reuses_blobs() -> bool;
            fn mounts_subpaths() -> bool;
            fn pulls_from_registries() -> bool;

            async ping() -> ();
            async version() -> EngineVersion;

            async image_present(image: &ImageRef) -> bool;
            async image_fetched_at(image: &ImageRef) -> Option<Timestamp>;
            async image_volumes(image: &ImageRef) -> BTreeSet<String>;
            async image_ports(image: &ImageRef) -> Option<BTreeSet<u16>>;
            async pull(
                image: &ImageRef,
                credential: Option<&Credential>,
                progress: &(dyn Fn(PullProgress) + Send + Sync)
            ) -> ();
            async allows_plain_registry(host: &str) -> bool;
            async check_login(host: &str, credential: &Credential) -> bool;
            async registry_digest(
                image: &str,
                credential: Option<&Credential>
            ) -> Option<String>;
            async registry_platforms(digest: &str) -> BTreeSet<String>;
            async images() -> Vec<EngineImage>;
            async remove_image(image: &EngineImage) -> ();
            async image_disk() -> Option<DiskSpace>;
            async stored_image(image: &ImageRef) -> Option<StoredImage>;
            async stored_images() -> Vec<StoredImage>;
            async name_image(id: &str, name: &str) -> ();
            async save_image(image: &ImageRef) -> TarStream;
            async load_image(archive: TarSource) -> ();

            async networks(labels: &Labels) -> Vec<Network>;
            async create_network(request: &NetworkRequest) -> ();
            async remove_network(id: &str) -> ();
            async replace_network(id: &str, request: &NetworkRequest) -> ();

            async volume(name: &str) -> Option<Volume>;
            async create_volume(request: &VolumeRequest) -> ();
            async remove_volume(name: &str) -> ();
            async volumes() -> Vec<EngineVolume>;
            async volume_disk() -> Option<DiskSpace>;
            async disk_fault(known: Option<DiskFault>) -> Option<DiskFault>;
            async running_mounts() -> Vec<ContainerMounts>;

            async list(labels: &Labels) -> Vec<ContainerSummary>;
            async inspect(id: &str) -> Container;
            async mounted_volumes(id: &str) -> BTreeMap<String, String>;
            async is_listening(id: &str, port: u16) -> bool;
            async create(request: &ContainerRequest) -> String;
            async start(id: &str) -> ();
            async set_paused(id: &str, is_paused: bool) -> ();
            async has_processes(id: &str) -> bool;
            async kill_processes(id: &str) -> ();
            async restore_files(id: &str, files: &[AssignedFile]) -> ();
            async stop(id: &str) -> ();
            async stop_within(id: &str, limit: Duration) -> ();
            async remove(id: &str) -> ();
            async remove_keeping_volumes(id: &str) -> ();

            async logs(id: &str, query: &ContainerLogQuery) -> LogStream;
            async events(labels: &Labels) -> EventStream;
            async stats(id: &str) -> Stats;

            async exec(id: &str, request: &ExecCommand) -> Exec;
            async attach(id: &str) -> Exec;
            async path(id: &str, path: &str) -> PathInfo;
            async copy_out(id: &str, path: &str) -> TarStream;
            async copy_in(id: &str, path: &str, tar: TarSource) -> ();
            async has_host_path(path: &str) -> bool;
            async connect(id: &str, port: u16) -> Connection;
        }
    };
}

macro_rules! define_delegate {
    (
        $(fn $property:ident() -> $value:ty;)*
        $(async $method:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*
    ) => {
        /// An engine that differs from another one in a few methods, such as "Docker, but only with our registry".
        ///
        /// Implement [`inner`](Self::inner) and the methods that differ. All others, also those of later versions, pass the
        /// request on to the inner engine. Every `Delegate` is a [`ContainerRuntime`].
        ///
        /// The inner engine does not call your methods. So an engine with its own [`stop`](Self::stop) also needs a
        /// [`stop_within`](Self::stop_within), and one with its own [`remove`](Self::remove) a
        /// [`remove_keeping_volumes`](Self::remove_keeping_volumes), with which nodes remove most containers. One with its own
        /// [`create_network`](Self::create_network) also needs a [`replace_network`](Self::replace_network).
        ///
        /// ```
        /// use async_trait::async_trait;
        /// use jaco_runtime::{
        ///     ContainerRuntime, Delegate, RuntimeError,
        ///     container::{ContainerRequest, ImageRef, registry_host},
        /// };
        ///
        /// /// Runs only images of one registry.
        /// struct OneRegistry<R>(R);
        ///
        /// #[async_trait]
        /// impl<R: ContainerRuntime> Delegate for OneRegistry<R> {
        ///     fn inner(&self) -> &dyn ContainerRuntime {
        ///         &self.0
        ///     }
        ///     async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        ///         let is_foreign = |image: &ImageRef| registry_host(&image.name) != "registry.example";
        ///         if let Some(image) = ImageRef::all(&request.spec).find(is_foreign) {
        ///             let message = format!("{image} is not from registry.example");
        ///             return Err(RuntimeError::Refused { status: 403, message });
        ///         }
        ///         self.0.create(request).await
        ///     }
        /// }
        /// ```
        ///
        /// Rules about images belong in [`create`](Self::create), which sees every image. [`pull`](Self::pull) does not: a node
        /// also uses images that its engine has, or that it gets from other nodes. The status of the replica has the message of
        /// the error.
        ///
        /// The methods have the same names as those of [`ContainerRuntime`]. Where both traits are imported, call them by
        /// `ContainerRuntime::pull(&engine, …)`.
        #[async_trait]
        pub trait Delegate: Send + Sync + 'static {
            /// Returns the engine that gets the requests.
            fn inner(&self) -> &dyn ContainerRuntime;
            $(
                #[doc = concat!("See [`ContainerRuntime::", stringify!($property), "`].")]
                fn $property(&self) -> $value {
                    self.inner().$property()
                }
            )*
            $(
                #[doc = concat!("See [`ContainerRuntime::", stringify!($method), "`].")]
                async fn $method(&self, $($argument: $type),*) -> Result<$answer, RuntimeError> {
                    self.inner().$method($($argument),*).await
                }
            )*
        }
    };
}

macro_rules! pass_on {
    (
        $(fn $property:ident() -> $value:ty;)*
        $(async $method:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*
    ) => {
        #[async_trait]
        impl<D: Delegate> ContainerRuntime for D {
            $(
                fn $property(&self) -> $value {
                    Delegate::$property(self)
                }
            )*
            $(
                async fn $method(&self, $($argument: $type),*) -> Result<$answer, RuntimeError> {
                    Delegate::$method(self, $($argument),*).await
                }
            )*
        }

        /// An engine that several users share.
        #[async_trait]
        impl<R: ContainerRuntime + ?Sized> ContainerRuntime for Arc<R> {
            $(
                fn $property(&self) -> $value {
                    ContainerRuntime::$property(&**self)
                }
            )*
            $(
                async fn $method(&self, $($argument: $type),*) -> Result<$answer, RuntimeError> {
                    ContainerRuntime::$method(&**self, $($argument),*).await
                }
            )*
        }
    };
}

for_all_methods!(define_delegate);
for_all_methods!(pass_on);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    /// Returns the names that follow one of these keywords at the start of a line.
    fn names<'a>(text: &'a str, keywords: &[&str]) -> BTreeSet<&'a str> {
        let name = |line: &'a str| {
            let line = line.trim_start();
            let rest = keywords.iter().find_map(|keyword| line.strip_prefix(*keyword))?;
            rest.split('(').next()
        };
        text.lines().filter_map(name).collect()
    }

    #[test]
    fn every_method_of_an_engine_is_passed_on() {
        let item = |file: &'static str, start: &str| {
            let (_, item) = file.split_once(start).expect("the file has this item");
            item.split_once("\n}\n").expect("the item ends").0
        };
        let declared = item(include_str!("mod.rs"), "pub trait ContainerRuntime");
        let declared = names(declared, &["async fn ", "fn "]);
        assert!(declared.contains("ping") && declared.contains("connect"), "{declared:?}");
        let passed_on = item(include_str!("delegate.rs"), "macro_rules! for_all_methods");
        assert_eq!(names(passed_on, &["async ", "fn "]), declared);
    }
}
