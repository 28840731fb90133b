//! Reads the files of a folder that is not ours. Unlike the store, it creates nothing there.

use super::HdfsOptions;
use super::failure::Failure;
use super::names::NameNodes;
use super::store::{stream_of, there};
use anyhow::anyhow;
use doyen_runtime::store::{BinaryError, Content};

pub struct HdfsFolder {
    names: NameNodes,
}

impl HdfsFolder {
    /// Fails unless the folder exists.
    pub async fn open(options: HdfsOptions) -> anyhow::Result<Self> {
        let names = NameNodes::new(options).map_err(anyhow::Error::msg)?;
        let url = &names.site.url;
        let folder = format!("{}/", names.site.folder);
        match there(names.status(&folder).await) {
            Ok(Some(_)) => Ok(Self { names }),
            Ok(None) => Err(anyhow!("{url}{folder} does not exist")),
            Err(failure) => Err(anyhow!("{}", failure.at(url, &folder))),
        }
    }

    /// `None` if the folder has no file at this relative path.
    pub async fn read(&self, path: &str) -> Result<Option<Content>, BinaryError> {
        let site = &self.names.site;
        let url = site.url.clone();
        let path = format!("{}/{path}", site.folder);
        let found = there(self.names.read(&path).await);
        let at = move |failure: &Failure| failure.at(&url, &path);
        let reader = found.map_err(|failure| at(&failure))?;
        Ok(reader.map(|reader| stream_of(&reader, self.names.data_step(), at)))
    }
}
