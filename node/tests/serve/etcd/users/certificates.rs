//! The common name of a client's certificate is its user.

use super::*;
use crate::certificates::Files;
use crate::common::wait_for;

#[test]
fn a_certificate_names_the_user_unless_there_is_a_login() {
    let (place, runtime) = (Place::new(), tokio::runtime::Runtime::new().unwrap());
    let mut servers = Servers::start(1, quick(1));
    runtime.block_on(async {
        let client = servers.client(0).await;
        let options = Some(UserAddOptions { no_password: true });
        change(&client, ADD_USER, AuthUserAddRequest { options, ..new_user("bench") }).await;
        change(&client, ADD_ROLE, AuthRoleAddRequest { name: "bench".into() }).await;
        let grant =
            AuthRoleGrantPermissionRequest { name: "bench".into(), ..below("/slotcask-bench") };
        change(&client, GRANT_PERMISSION, grant).await;
        change(&client, GRANT_ROLE, role_for("bench", "bench")).await;
        enable(&client).await;
    });
    let files = Files::new(&place);
    let Files { ca, certificate, key, .. } = &files;
    let tls =
        ["--etcd-cert-file", certificate, "--etcd-key-file", key, "--etcd-trusted-ca-file", ca];
    servers.options.extend(tls.map(str::to_owned));
    servers.restart(0);
    let bench = |name: &str, user: Option<&str>| {
        let identity = files.authority.sign_with(|parameters| {
            parameters.distinguished_name = rcgen::DistinguishedName::new();
            parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
        });
        let mut command =
            slotcask(&["etcd", "bench", &servers.addresses[0], "watch", "--time", "10ms"]);
        command.args(["--ca-cert", ca, "--cert", &place.file("client.pem", &identity.certificate)]);
        command.args(["--key", &place.file("client.key", &identity.key)]);
        if let Some(user) = user {
            command.args(["--user", user]).env("SLOTCASK_ETCD_PASSWORD", password_of(user));
        }
        let output = command.output().unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    };
    wait_for("the server", || bench("bench", None).ok());
    assert_eq!([bench("root", None), bench("ann", Some("root"))], [Ok(()), Ok(())]);
    for (name, user, expected) in [
        ("ann", None, DENIED),
        ("stranger", None, DENIED),
        ("root", Some("ann"), DENIED),
        ("bench", Some("bench"), "password was given for no password user"),
    ] {
        let error = bench(name, user).unwrap_err();
        assert!(error.contains(expected), "{name}: {error}");
    }
}
