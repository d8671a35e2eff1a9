//! Reads users and roles with their hashes. The API reveals no hash, but a snapshot has them.

use super::{CopyError, Item, MAGIC, SnapshotReader, Target, ask, in_time};
use crate::client::Client;
use prost::Message;
use sha2::{Digest, Sha256};
use slotcask_bolt::Bolt;
use slotcask_mvcc::wire::{
    AuthRolesResponse, AuthStatusResponse, AuthUserListResponse, Empty, SnapshotResponse,
};
use std::io::{BufReader, Read, Seek, Write};
use tonic::Code;

fn damaged(error: slotcask_bolt::Error) -> CopyError {
    match error {
        slotcask_bolt::Error::Io(error) => error.into(),
        _ => CopyError::Damaged,
    }
}

/// Visits the keys and values of a bucket, which may be missing.
fn each<R: Read + Seek>(
    bolt: &mut Bolt<R>,
    bucket: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), CopyError>,
) -> Result<(), CopyError> {
    let Some(mut entries) = bolt.bucket(bucket).map_err(damaged)? else { return Ok(()) };
    while let Some((key, value)) = entries.next_pair().map_err(damaged)? {
        visit(key, value)?;
    }
    Ok(())
}

fn decode<T: Message + Default>(value: &[u8]) -> Result<T, CopyError> {
    T::decode(value).map_err(|_| CopyError::Damaged)
}

/// Adds the users and roles in a file of etcd, and whether authentication is enabled.
pub(super) fn add_from_bolt<R: Read + Seek>(
    bolt: &mut Bolt<R>,
    target: &mut Target<'_>,
) -> Result<(), CopyError> {
    each(bolt, b"authRoles", |_, role| target.add(Item::Role(decode(role)?)))?;
    each(bolt, b"authUsers", |_, user| target.add(Item::User(decode(user)?)))?;
    let mut status = AuthStatusResponse::default();
    each(bolt, b"auth", |key, mut value| {
        match (key, value) {
            (b"authEnabled", [flag @ (0 | 1)]) => status.enabled = *flag == 1,
            (b"authRevision", _) if value.len() == 8 => {
                status.auth_revision = bytes::Buf::get_u64(&mut value)
            }
            (b"authEnabled" | b"authRevision", _) => return Err(CopyError::Damaged),
            _ => {}
        }
        Ok(())
    })?;
    target.add(Item::Auth(status))
}

/// Returns whether a server has a user or role.
pub(super) async fn exist(client: &Client) -> Result<bool, CopyError> {
    let users: AuthUserListResponse =
        match ask(client, "/etcdserverpb.Auth/UserList", Empty {}).await {
            // Earlier releases of slotcask, and proxies.
            Err(error) if error.code() == Code::Unimplemented => return Ok(false),
            users => users?,
        };
    let roles: AuthRolesResponse = ask(client, "/etcdserverpb.Auth/RoleList", Empty {}).await?;
    Ok(!users.users.is_empty() || !roles.roles.is_empty())
}

/// Adds the users and roles of a running server. Its snapshot passes through a file without a name, beside the store.
pub(super) async fn add_from_server(
    client: &Client,
    target: &mut Target<'_>,
) -> Result<(), CopyError> {
    // The Snapshot call has its own error for an expired token.
    in_time(client.log_in_again()).await?;
    let mut file = tempfile::tempfile_in(target.tables.store.path())?;
    let mut parts =
        in_time(client.responses("/etcdserverpb.Maintenance/Snapshot", Empty {})).await?;
    while let Some(SnapshotResponse { blob, .. }) = in_time(parts.message()).await? {
        file.write_all(&blob)?;
    }
    file.rewind()?;
    let mut reader = SnapshotReader { file: BufReader::new(&file), read: 0, hasher: Sha256::new() };
    if reader.array()? != *MAGIC {
        return add_from_bolt(&mut Bolt::open(&file).map_err(damaged)?, target);
    }
    let _revision = reader.array::<8>()?;
    while let Some(item) = reader.next()? {
        if !matches!(item, Item::Key(_) | Item::Lease(_)) {
            target.add(item)?;
        }
    }
    Ok(())
}
