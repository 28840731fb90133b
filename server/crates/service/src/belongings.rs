//! What one user owns or was granted, for the day on which they leave.

use crate::jobs::list::all_live;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::data::DataRecord;
use doyen_core::records::grants::{ContextGrants, Grantee, Grants, Right};
use doyen_core::records::job::BinaryRecord;
use doyen_core::records::livy::{self, ObjectRecord};
use std::collections::BTreeMap;

/// An object, and the user's relation to it.
pub struct Belonging {
    pub kind: &'static str,
    /// As the routes of its kind take it.
    pub name: String,
    pub tie: Relation,
}

#[derive(Clone, Copy)]
pub enum Relation {
    Right(Right),
    /// The context was transferred, and still runs with its creator's settings and proxy user.
    Creator,
}

/// Without what has ended, and without what the user has only through a role.
pub async fn of(service: &Service, caller: &Caller, user: &str) -> Result<Vec<Belonging>, Error> {
    caller.require(Permission::Tokens)?;
    if caller.name() != Some(user) {
        caller.require(Permission::AllUsers)?;
    }
    let layout = service.layout()?;
    let mut all = contexts(service, user).await?;
    let jobs = all_live(service).await?.into_iter();
    let jobs = jobs.filter(|job| job.user == user && !job.state.is_final());
    all.extend(jobs.map(|job| owned("job", job.id.to_string())));
    for kind in livy::Kind::ALL {
        let of_object = |object: ObjectRecord| {
            let is_listed = object.owner == user && object.end.is_none();
            is_listed.then(|| owned(kind.name(), object.id.number.to_string()))
        };
        let objects = service.read_pages(vec![layout.livy_objects(kind)], kind.name(), of_object);
        all.extend(objects.await?.into_iter().flatten());
    }
    let of_binary = |binary: BinaryRecord| {
        let tie = tie(user, binary.owner()?, &binary.grants())?;
        let kind = "binary";
        let name = binary.name;
        Some(Belonging { kind, name, tie })
    };
    let binaries = service.read_pages(vec![layout.binaries()], "a binary", of_binary);
    all.extend(binaries.await?.into_iter().flatten());
    let of_file = |file: DataRecord| {
        let tie = tie(user, &file.user, &file.grants())?;
        let kind = "data";
        let name = file.name;
        Some(Belonging { kind, name, tie })
    };
    let files = service.read_pages(vec![layout.data_files()], "a data file", of_file);
    all.extend(files.await?.into_iter().flatten());
    Ok(all)
}

async fn contexts(service: &Service, user: &str) -> Result<Vec<Belonging>, Error> {
    let folder = vec![service.layout()?.shared_contexts()];
    let by_id = |shared: ContextGrants| (shared.context, shared.grants);
    let grants = service.read_pages(folder, "a context's grants", by_id);
    let mut grants = BTreeMap::from_iter(grants.await?);
    let (contexts, _) = service.read_contexts().await?;
    let of_user = contexts.into_iter().filter_map(|context| {
        let grants = grants.remove(&context.id).unwrap_or_default();
        let as_creator = (context.user == user).then_some(Relation::Creator);
        let tie = tie(user, &context.user, &grants).or(as_creator)?;
        let kind = "context";
        let name = context.name;
        Some(Belonging { kind, name, tie })
    });
    Ok(of_user.collect())
}

fn tie(user: &str, creator: &str, grants: &Grants) -> Option<Relation> {
    let user = Grantee::User(user.to_owned());
    if grants.owner(creator) == user {
        return Some(Relation::Right(Right::Own));
    }
    let granted = grants.entries().find(|(grantee, _)| *grantee == user);
    granted.map(|(_, right)| Relation::Right(right))
}

const fn owned(kind: &'static str, name: String) -> Belonging {
    let tie = Relation::Right(Right::Own);
    Belonging { kind, name, tie }
}
