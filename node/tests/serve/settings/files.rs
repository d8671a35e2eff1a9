//! Each file of settings means the same in every form that people save.

use super::{Kind, SECRET, SETTINGS};
use crate::addresses::free_address;
use crate::certificates::Authority;
use crate::common::{FOUND_AT_ONCE, PATIENCE, Place, Server, run, serve, slotcask, wait_for};
use crate::replicated::{await_answer, lead};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;

type Form = fn(&str) -> Vec<u8>;

const FORMS: [(&str, Form); 4] = [
    ("notepad", |text| {
        let quote = if text.contains('\n') { "" } else { "\"" };
        format!("\u{feff}{quote}{text}{quote}\n").replace('\n', "\r\n").into()
    }),
    ("powershell", |text| wide(&format!("\u{feff}{text}\r\n"), u16::to_le_bytes)),
    #[expect(clippy::big_endian_bytes, reason = "UTF-16 has both byte orders")]
    ("iconv", |text| wide(&format!("{text}\n"), u16::to_be_bytes)),
    ("indented template", |text| {
        format!("# Managed by a tool, do not edit\n\n{text}\n# end\n\n")
            .replace('\n', " \n\t")
            .into()
    }),
];

fn wide(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Saves files in one form, and records their options.
struct Saver {
    place: Place,
    form: Form,
    options: RefCell<BTreeSet<String>>,
}

impl Saver {
    /// Returns the argument that gives `option` a file with `text`.
    fn save(&self, option: &str, text: &str) -> String {
        self.options.borrow_mut().insert(option.to_owned());
        std::fs::write(self.path(option), (self.form)(text)).unwrap();
        format!("{option}={}", self.path(option))
    }

    fn path(&self, name: &str) -> String {
        self.place.path(name).display().to_string()
    }

    fn plain(&self) -> String {
        self.place.file("plain", SECRET)
    }

    /// The secret as the value of a variable, which cannot be UTF-16.
    fn variable(&self) -> String {
        let text = String::from_utf8((self.form)(SECRET)).ok().filter(|it| !it.contains('\0'));
        text.unwrap_or_else(|| format!("{SECRET}\n"))
    }
}

#[test]
fn every_file_is_read_in_every_form() {
    let checks: [fn(&Saver); 6] = [server, clients, keys, certificates, members, passwords];
    let mut checked = BTreeSet::from(["--output", "--unixsocket"].map(str::to_owned));
    let mut failed = Vec::new();
    for (name, form) in FORMS {
        let threads = checks.map(|check| {
            std::thread::spawn(move || {
                let saver = Saver { place: Place::new(), form, options: RefCell::default() };
                check(&saver);
                saver.options.into_inner()
            })
        });
        for (at, thread) in threads.into_iter().enumerate() {
            thread.join().map_or_else(|_| failed.push((name, at)), |it| checked.extend(it));
        }
        assert!(failed.is_empty(), "forms and checks that failed: {failed:?}");
    }
    let all = SETTINGS.iter().filter(|it| it.kind() == Kind::File).map(|it| it.name.clone());
    assert_eq!(
        all.collect::<BTreeSet<_>>(),
        checked,
        "each option that reads a file needs a check"
    );
}

fn server(it: &Saver) {
    let socket = it.path("socket");
    let files = [
        it.save("--secret-file", SECRET),
        it.save("--other-secret-file", "the-second-secret"),
        it.save("--acl-file", "user ann on >hers +@all\nuser default on ~* &* +@all"),
        it.save("--config", &format!("unixsocket = {socket:?}\nunixsocketperm = 0o770")),
    ];
    let server = Server::start(&it.place.db(), &files.each_ref().map(String::as_str));
    let mut client = server.client();
    client.all_ok([
        &format!("AUTH {SECRET}"),
        "AUTH the-second-secret",
        "ACL LOAD",
        "AUTH ann hers",
    ]);
    assert!(client.ask("AUTH #~Managed~by~a~tool,~do~not~edit").starts_with("-WRONGPASS"));
    assert_eq!(std::fs::metadata(socket).unwrap().permissions().mode() & 0o777, 0o770);
}

fn clients(it: &Saver) {
    let (leader, replicate) = lead(&it.place.db(), "0", &["--secret-file", &it.plain()]);
    let address = leader.address.to_string();
    run(&["status", &address, &it.save("--secret-file", SECRET)], 0);
    run(
        &[
            "redis",
            "import",
            &address,
            &it.path("imported"),
            &it.save("--source-secret-file", SECRET),
        ],
        0,
    );
    let mut command = serve(&it.path("copy"), &["--leader-addr", &replicate]);
    let follower = Server::of(command.env("SLOTCASK_SECRET", it.variable()));
    await_answer(follower.address, &format!("AUTH {SECRET}"), "OK");
    super::rotation::await_copy(&leader, SECRET);
}

fn keys(it: &Saver) {
    let [db, copy, archive] = ["db", "copy", "archive"].map(|name| it.path(name));
    let plain = format!("--key-file={}", it.plain());
    run(&["create", &db, "--shards=1", &it.save("--key-file", SECRET)], 0);
    run(&["backup", &db, &copy, &plain, &it.save("--new-key-file", SECRET)], 0);
    let mut server = Server::start(&copy, &[&plain, "--archive", &archive]);
    let verify = ["archive", "list", &archive, &it.save("--archive-key-file", SECRET)];
    run(&["backup", &server.address.to_string(), &archive], 0);
    server.child.kill().unwrap();
    run(&verify, 0);
}

fn certificates(it: &Saver) {
    let authority = Authority::new();
    let (own, etcd) = (authority.sign(), free_address().to_string());
    let texts =
        [&authority.pem(), &own.certificate, &own.key, include_str!("../openssl/none-revoked.crl")];
    let files = |options: &str| -> Vec<String> {
        options.split(' ').zip(texts).map(|(option, text)| it.save(option, text)).collect()
    };
    let server = Server::of(
        serve(&it.place.db(), &["--listen", "none", "--tls-listen=0", "--etcd", &etcd])
            .args(files("--tls-ca-cert-file --tls-cert-file --tls-key-file --tls-crl-file"))
            .args(files("--etcd-trusted-ca-file --etcd-cert-file --etcd-key-file --etcd-crl-file")),
    );
    for (verb, source, options) in [
        ("etcd", etcd, "--ca-cert --cert --key"),
        ("redis", server.address.to_string(), "--source-ca-cert --source-cert --source-key"),
    ] {
        let output = slotcask(&[verb, "import", &source, &it.path(verb)])
            .args(files(options))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

fn members(it: &Saver) {
    let files =
        [it.save("--cluster-secret-file", SECRET), format!("--cluster-secret-file={}", it.plain())];
    let peers = [free_address(), free_address()].map(|address| address.to_string());
    let starting = [0, 1].map(|at| {
        let options = ["--cluster", &peers.join(","), "--advertise", &peers[at], &files[at]];
        let mut command = serve(&it.path(&at.to_string()), &options);
        std::thread::spawn(move || Server::of(command.args(FOUND_AT_ONCE)))
    });
    for member in &starting.map(std::thread::JoinHandle::join) {
        await_answer(member.as_ref().unwrap().address, "SET a 1", "OK");
    }
}

fn passwords(it: &Saver) {
    let etcd = free_address().to_string();
    let post = |path: &str, body: &str| {
        let (mut stream, mut answer) =
            (std::net::TcpStream::connect(&etcd).unwrap(), String::new());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let head = format!("Host: {etcd}\r\nContent-Length: {}", body.len());
        write!(stream, "POST /v3/auth/{path} HTTP/1.0\r\n{head}\r\n\r\n{body}").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains(" 200 "), "{path}: {answer}");
    };
    let options = ["--etcd", &etcd, "--etcd-bcrypt-cost=4"];
    let server = Server::start(&it.place.db(), &options);
    post("user/add", r#"{"name":"root","password":"lost"}"#);
    post("user/grant", r#"{"user":"root","role":"root"}"#);
    post("enable", "{}");
    drop(server);
    let reset = it.save("--etcd-reset-root-password-file", SECRET);
    let _server = super::logged(&it.place, serve(&it.place.db(), &options).arg(reset));
    let log = || std::fs::read_to_string(it.path("log")).unwrap();
    wait_for("the new password", || log().find("remove this option now"));
    post("authenticate", &format!(r#"{{"name":"root","password":"{SECRET}"}}"#));
    let import = |dir| slotcask(&["etcd", "import", &etcd, &it.path(dir), "--user=root"]);
    for output in [
        import("a").arg(it.save("--password-file", SECRET)).output().unwrap(),
        import("b").env("SLOTCASK_ETCD_PASSWORD", it.variable()).output().unwrap(),
    ] {
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn each_secret_of_release_0_2_is_still_accepted() {
    let mut random = fastrand::Rng::with_seed(1);
    let binary = (0..2000).map(|_| (0..32).map(|_| random.u8(..)).collect());
    let odd = ["#secret", "# a secret", " ", "two\nlines", "\"\""].map(Vec::from);
    for text in binary.chain(odd).chain(FORMS.map(|(_, form)| form(SECRET))) {
        let secret = slotcask_net::Secret::parse(&[&text[..], b"\r\n"].concat(), "a file").unwrap();
        assert!(secret.is(&text) && secret.bytes() == text, "{}", text.escape_ascii());
    }
}

#[test]
fn no_comment_is_a_secret_beside_a_real_one() {
    let comments: [&[u8]; 7] = [
        b"# a",
        b"#####",
        b"\xef\xbb\xbf# a",
        b"  # ge\xe4ndert",
        b"; a",
        b"// a",
        b"-----BEGIN KEY-----",
    ];
    for (comment, secret) in
        comments.iter().flat_map(|it| ["real", "#real", "//real"].map(|real| (it, real)))
    {
        let file = [comment, secret.as_bytes(), comment].join(&b'\n');
        let found = slotcask_net::settings::SecretLines::parse(&file).secrets;
        assert_eq!(found, [(2, secret.into())], "{}", file.escape_ascii());
    }
}
