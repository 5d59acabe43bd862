//! A container image as one archive, written without a container engine: an OCI image layout (`oci-layout`, `index.json`) and
//! what `docker save` writes (`manifest.json`) in one, with one layer.
//!
//! The same files give the same bytes: entries have a fixed owner, time and order. `docker load`, `podman load`,
//! `ctr images import`, `kind load image-archive` and `skopeo copy` read it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use flate2::GzBuilder;
use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};

/// Folder of the programs in the image; its `PATH`.
pub const PROGRAMS: &str = "usr/local/bin";
/// The programs of ferrolb's image.
pub const NAMES: [&str; 3] = ["ferrolb", "ferrolb-controller", "ferrolb-speaker"];

const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
const BARE_LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
/// The user `nobody` and its group: the default of a container.
const USER: &str = "65534:65534";

/// Error of writing an image.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("{path}", path = .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A path in the image is invalid, or too long for a tar header.
    #[error("{path:?} cannot be a path in an image")]
    Path {
        /// The path.
        path: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// No architecture of images is known for this target.
    #[error(
        "no image can be made for the target {0:?}; known are x86_64, aarch64, armv7, powerpc64le, s390x and riscv64gc on Linux"
    )]
    Target(String),
    /// A timestamp is out of range.
    #[error("{0} s is no time")]
    Time(i64),
}

/// Source of a file in the image.
#[derive(Debug, Clone)]
pub enum Source {
    /// A program: a file of this machine that the image may run.
    Program(PathBuf),
    /// A document with this content.
    Document(Vec<u8>),
}

/// Compression of the layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compression {
    /// Best compression, for images that are distributed.
    #[default]
    Small,
    /// Fast compression, for test images, which stay on this machine.
    Fast,
    /// No compression, for large test images.
    None,
}

/// Platform of an image, with OCI's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Platform {
    /// `amd64`, `arm64`, ...
    pub architecture: &'static str,
    /// `v7` of `arm`.
    pub variant: Option<&'static str>,
}

/// Contents and metadata of an image to write.
#[derive(Debug, Clone)]
pub struct Contents {
    /// Files by their path in the image, without the slash at the beginning.
    pub files: BTreeMap<String, Source>,
    /// Name and tag: `ferrolb:0.1.0`, or with a registry in front.
    pub name: String,
    /// Platform of the programs.
    pub platform: Platform,
    /// Creation time in seconds since 1970, also of every file.
    pub created: i64,
    /// Labels, such as `org.opencontainers.image.version`.
    pub labels: BTreeMap<String, String>,
    /// Compression of the layer.
    pub compression: Compression,
    /// Default command of a container (`Cmd`).
    pub command: Vec<String>,
    /// User and group ID of a container's processes. Default: 65534 (`nobody`).
    pub user: String,
}

/// The finished image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageArchive {
    /// The archive.
    pub archive: Vec<u8>,
    /// Digest of the manifest, by which a registry knows the image: `sha256:...`.
    pub digest: String,
    /// Bytes of all files together.
    pub size: usize,
    /// Bytes of the compressed layer, which is what is pulled.
    pub compressed: usize,
}

// === impl Platform ===

impl Platform {
    /// The platform of a compiler target.
    ///
    /// # Errors
    /// [`Error::Target`] for an unknown target.
    pub fn of(target: &str) -> Result<Self, Error> {
        let (processor, rest) = target.split_once('-').unwrap_or_default();
        let (architecture, variant) = match processor {
            "x86_64" => ("amd64", None),
            "aarch64" => ("arm64", None),
            "armv7" => ("arm", Some("v7")),
            "powerpc64le" => ("ppc64le", None),
            "s390x" => ("s390x", None),
            "riscv64gc" => ("riscv64", None),
            _ => return Err(Error::Target(target.to_owned())),
        };
        if !rest.contains("linux") {
            return Err(Error::Target(target.to_owned()));
        }
        Ok(Self { architecture, variant })
    }
}

// === impl Contents ===

impl Contents {
    /// An image called `name` with ferrolb's programs from `folder`, and creation time 0.
    pub fn new(folder: &Path, name: &str, platform: Platform) -> Self {
        let program = |name: &str| (format!("{PROGRAMS}/{name}"), Source::Program(folder.join(name)));
        Self {
            files: NAMES.map(program).into(),
            name: name.to_owned(),
            platform,
            created: 0,
            labels: BTreeMap::new(),
            compression: Compression::default(),
            command: vec![format!("/{PROGRAMS}/ferrolb"), "--help".to_owned()],
            user: USER.to_owned(),
        }
    }
}

/// Writes the image as an archive.
///
/// # Errors
/// A program cannot be read, or a path or time is invalid.
pub fn archive(contents: &Contents) -> Result<ImageArchive, Error> {
    let (layer, size) = layer(contents)?;
    let digest_of_layer = sha256(&layer);
    let (kind_of_layer, compressed) = compress(layer, contents.compression);
    let created = timestamp(contents.created)?;
    let config = to_bytes(&config(contents, &created, &digest_of_layer));
    let digest_of_config = sha256(&config);
    let digest_of_blob = if contents.compression == Compression::None { digest_of_layer } else { sha256(&compressed) };
    let manifest = to_bytes(&json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": { "mediaType": CONFIG_TYPE, "digest": digest_of_config, "size": config.len() },
        "layers": [{ "mediaType": kind_of_layer, "digest": digest_of_blob, "size": compressed.len() }],
        "annotations": contents.labels,
    }));
    let digest = sha256(&manifest);
    let tag = contents.name.rsplit_once(':').map_or("latest", |(_, tag)| tag);
    let index = json!({
        "schemaVersion": 2,
        "mediaType": INDEX_TYPE,
        "manifests": [{
            "mediaType": MANIFEST_TYPE,
            "digest": digest,
            "size": manifest.len(),
            "platform": platform(&contents.platform),
            "annotations": {
                "io.containerd.image.name": qualified(&contents.name),
                "org.opencontainers.image.ref.name": tag,
            },
        }],
    });
    let saved = json!([{
        "Config": blob_path(&digest_of_config), "RepoTags": [contents.name], "Layers": [blob_path(&digest_of_blob)],
    }]);
    let mut tar = Tar::new(contents.created);
    for (digest, blob) in
        BTreeMap::from([(&digest_of_config, &config), (&digest, &manifest), (&digest_of_blob, &compressed)])
    {
        tar.file(&blob_path(digest), 0o644, blob)?;
    }
    tar.file("index.json", 0o644, &to_bytes(&index))?;
    tar.file("manifest.json", 0o644, &to_bytes(&saved))?;
    tar.file("oci-layout", 0o644, &to_bytes(&json!({ "imageLayoutVersion": "1.0.0" })))?;
    Ok(ImageArchive { archive: tar.finish(), digest, size, compressed: compressed.len() })
}

/// The uncompressed layer, and the total size of its files.
fn layer(contents: &Contents) -> Result<(Vec<u8>, usize), Error> {
    let mut tar = Tar::new(contents.created);
    let mut size = 0;
    for (path, source) in &contents.files {
        let read;
        let (mode, content) = match source {
            Source::Program(from) => {
                read = fs::read(from).map_err(|source| Error::File { path: from.clone(), source })?;
                (0o755, &read)
            }
            Source::Document(content) => (0o644, content),
        };
        size += content.len();
        tar.file(path, mode, content)?;
    }
    Ok((tar.finish(), size))
}

fn config(contents: &Contents, created: &str, layer: &str) -> Value {
    let mut config = platform(&contents.platform);
    let more = [
        ("created", created.into()),
        (
            "config",
            json!({
                "User": contents.user,
                "Env": [format!("PATH=/{PROGRAMS}")],
                "Cmd": contents.command,
                "Labels": contents.labels,
            }),
        ),
        ("rootfs", json!({ "type": "layers", "diff_ids": [layer] })),
        ("history", json!([{ "created": created, "created_by": "ferrolb image" }])),
    ];
    config.extend(more.map(|(key, value)| (key.to_owned(), value)));
    config.into()
}

fn platform(platform: &Platform) -> Map<String, Value> {
    let known = [("os", Some("linux")), ("architecture", Some(platform.architecture)), ("variant", platform.variant)];
    known.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.into()))).collect()
}

/// The fully qualified name, as containerd uses it: Docker Hub is the default registry.
fn qualified(name: &str) -> String {
    match name.split_once('/') {
        None => format!("docker.io/library/{name}"),
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
    }
}

/// Path of a blob in the archive.
fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

fn sha256(bytes: &[u8]) -> String {
    let mut text = "sha256:".to_owned();
    for byte in digest(&SHA256, bytes).as_ref() {
        // Writing to a `String` cannot fail.
        write!(text, "{byte:02x}").ok();
    }
    text
}

fn to_bytes(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn timestamp(seconds: i64) -> Result<String, Error> {
    let time = jiff::Timestamp::from_second(seconds).map_err(|_out_of_range| Error::Time(seconds))?;
    Ok(time.to_string())
}

/// Returns the media type and the compressed layer. Writing to memory cannot fail.
fn compress(bytes: Vec<u8>, compression: Compression) -> (&'static str, Vec<u8>) {
    let level = match compression {
        Compression::Small => flate2::Compression::best(),
        Compression::Fast => flate2::Compression::fast(),
        Compression::None => return (BARE_LAYER_TYPE, bytes),
    };
    // The header names no file, time or operating system.
    let mut encoder = GzBuilder::new().mtime(0).operating_system(255).write(Vec::new(), level);
    (LAYER_TYPE, encoder.write_all(&bytes).and_then(|()| encoder.finish()).unwrap_or_default())
}

/// A tar archive whose files are of one owner and time.
struct Tar {
    builder: tar::Builder<Vec<u8>>,
    created: u64,
    /// Folders that have been appended.
    folders: BTreeSet<String>,
}

// === impl Tar ===

impl Tar {
    fn new(created: i64) -> Self {
        let created = u64::try_from(created).unwrap_or_default();
        Self { builder: tar::Builder::new(Vec::new()), created, folders: BTreeSet::new() }
    }

    /// Appends a file, and before it the folders that lead to it.
    fn file(&mut self, path: &str, mode: u32, content: &[u8]) -> Result<(), Error> {
        for (end, _) in path.match_indices('/') {
            let folder = path.get(..=end).unwrap_or_default().to_owned();
            if self.folders.insert(folder.clone()) {
                self.entry(&folder, tar::EntryType::Directory, 0o755, &[])?;
            }
        }
        self.entry(path, tar::EntryType::Regular, mode, content)
    }

    fn entry(&mut self, path: &str, kind: tar::EntryType, mode: u32, content: &[u8]) -> Result<(), Error> {
        let wrong = |source: io::Error| Error::Path { path: path.to_owned(), source };
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(kind);
        header.set_path(path).map_err(wrong)?;
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.created);
        header.set_size(u64::try_from(content.len()).unwrap_or(u64::MAX));
        header.set_cksum();
        self.builder.append(&header, content).map_err(wrong)
    }

    /// Returns the archive. Writing to memory cannot fail.
    fn finish(self) -> Vec<u8> {
        self.builder.into_inner().unwrap_or_default()
    }
}
