//! Each `AWS_*` variable has its effect, or is refused or warned of, in the forms that people save.

use super::*;

const FORMS: [&str; 6] = ["_", "\"_\"", "'_'", "_\n", "\"_\"\r", " _ "];

const NO_KEYS: &str = "ACCESS_KEY_ID= SECRET_ACCESS_KEY=";

/// Variables without their `AWS_`, and a text in the requests that shows their effect. `SELF` is the endpoint, and
/// `FILE` has the token `t0ken`.
const WITH_KEYS: [(&str, &str); 17] = [
    ("ACCESS_KEY_ID=ann SECRET_ACCESS_KEY=secret", "Credential=ann/"),
    ("SESSION_TOKEN=t0ken", "x-amz-security-token: t0ken\r"),
    ("REGION=north DEFAULT_REGION=south", "/north/s3/"),
    ("DEFAULT_REGION=south REGION=", "/south/s3/"),
    ("ENDPOINT_URL=SELF/all ENDPOINT_URL_DYNAMODB=no-url", "PUT /all/bucket/"),
    ("ENDPOINT_URL=SELF/all ENDPOINT_URL_S3=SELF/s3", "PUT /s3/bucket/"),
    ("ALLOW_HTTP=True TIMEOUT=2m CONNECT_TIMEOUT=60s ENDPOINT_URL=", "PUT /bucket/"),
    ("PROXY_URL=SELF PROXY_EXCLUDES=127.0.0.2", "PUT http://127.0.0.1:"),
    ("PROXY_URL=SELF PROXY_EXCLUDES=127.0.0.1", "PUT /bucket/"),
    ("CHECKSUM_ALGORITHM=CRC64NVME", "x-amz-checksum-crc64nvme: "),
    ("DEFAULT_CONTENT_TYPE=a/b", "content-type: a/b\r"),
    ("DISABLE_BULK_DELETE=1", "DELETE /bucket/db/a"),
    ("REQUEST_PAYER=requester", "x-amz-request-payer: "),
    ("UNSIGNED_PAYLOAD=true", "UNSIGNED-PAYLOAD"),
    ("VIRTUAL_HOSTED_STYLE_REQUEST=true", "PUT /db/a"),
    ("SERVER_SIDE_ENCRYPTION=aws:kms SSE_KMS_KEY_ID=k SSE_BUCKET_KEY_ENABLED=1", "key-id: k\r"),
    ("SERVER_SIDE_ENCRYPTION=sse-c SSE_CUSTOMER_KEY_BASE64=YWJj", "customer-key: YWJj\r"),
];
const WITH_ROLES: [(&str, &str); 4] = [
    (
        "CONTAINER_CREDENTIALS_FULL_URI=SELF/role CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE",
        "authorization: t0ken\r",
    ),
    (
        "CONTAINER_CREDENTIALS_FULL_URI=SELF/role CONTAINER_AUTHORIZATION_TOKEN=t0ken",
        "authorization: t0ken\r",
    ),
    ("CONTAINER_CREDENTIALS_FULL_URI=SELF/role PROXY_URL=SELF", "GET /role "),
    (
        "METADATA_ENDPOINT=SELF/ec2 EC2_METADATA_DISABLED=false IMDSV1_FALLBACK=1",
        "PUT /ec2/latest/",
    ),
];
const WEB_IDENTITY: &str =
    "WEB_IDENTITY_TOKEN_FILE=FILE ROLE_ARN=arn PROXY_URL=SELF PROXY_EXCLUDES=127.0.0.1";
const WITH_WEB_IDENTITY: [(&str, &str); 2] = [
    ("ENDPOINT_URL_STS=SELF/sts", "POST /sts?"),
    ("ROLE_SESSION_NAME=db", "=arn&RoleSessionName=db&Version=2011-06-15&WebIdentityToken=t0ken "),
];
/// The last variable of each row is named in an error or a warning.
const UNFIT: [&str; 18] = [
    "ENDPOINT_URL=127.0.0.1",
    "ENDPOINT_URL=",
    "S3_ENDPOINT=SELF",
    "REGION=${REGION}",
    "TIMEOUT=0s",
    "ALLOW_HTTP=false",
    "DISABLE_SYSTEM_CERTIFICATES=maybe",
    "SESSION_TOKEN=t0ken\nmore",
    "SECRET_ACCESS_KEY='t0ken'",
    "CA_BUNDLE=FILE",
    "CA_BUNDLE=FILE.missing",
    "PROXY_CA_CERTIFICATE=FILE",
    "PROXY_URL=ftp://user:t0ken@127.0.0.1",
    "PROFILE=backup",
    "ALLOW_INVALID_CERTIFICATES=true",
    "SSE_KMS_KEY_ID=k",
    "ROLE_ARN=arn",
    "CONTAINER_CREDENTIALS_RELATIVE_URI=/role",
];

fn expand(row: &str, form: &str, service: &Service, place: &Place) -> Vec<(String, String)> {
    let file = place.file("token", &form.replace('_', "t0ken"));
    let variable = |(name, value): (&str, &str)| {
        let value = value.replace("SELF", &service.endpoint).replace("FILE", &file);
        (format!("AWS_{name}"), form.replace('_', &value))
    };
    row.split(' ').filter_map(|word| word.split_once('=')).map(variable).collect()
}

fn check_effects(common: &str, rows: &[(&str, &str)], credential: &str) {
    side_by_side(rows, |(row, effect)| {
        let (service, place) = (Service::answering(|head, _| usual(head)), Place::new());
        for form in FORMS {
            let all = expand(
                &format!("{common} {row} DISABLE_SYSTEM_CERTIFICATES=1"),
                form,
                &service,
                &place,
            );
            let bucket =
                service.open(&all.iter().map(|it| (&it.0[..], &it.1[..])).collect::<Vec<_>>());
            let done = bucket.and_then(|bucket| PUT(&*bucket).and_then(|()| bucket.delete(&["a"])));
            let seen = service.seen().concat();
            assert!(
                done.is_ok() && seen.contains(effect) && seen.contains(credential),
                "{all:?}: {done:?}\n{seen}"
            );
        }
    });
}

#[test]
fn variables_have_their_effect_in_every_form() {
    check_effects("", &WITH_KEYS, "Credential=");
}

#[test]
fn the_roles_of_containers_and_instances_work_in_every_form() {
    check_effects(NO_KEYS, &WITH_ROLES, "Credential=of-role/");
}

#[test]
fn a_web_identity_goes_to_the_private_service() {
    check_effects(&format!("{NO_KEYS} {WEB_IDENTITY}"), &WITH_WEB_IDENTITY, "Credential=of-role/");
}

#[test]
fn only_a_variable_without_its_effect_is_named() {
    let (service, place) = (Service::answering(|head, _| usual(head)), Place::new());
    let run = |row, form| {
        let mut all = expand(row, form, &service, &place);
        let output = service.command(&["archive", "list", URL]).envs(all.clone()).output().unwrap();
        (all.pop().unwrap().0, String::from_utf8(output.stderr).unwrap())
    };
    let is_silent = |(name, text): &(String, String)| {
        !text.contains(&format!("{name} ")) || text.contains("t0ken")
    };
    assert_eq!(
        UNFIT.map(|row| run(row, "_")).into_iter().filter(is_silent).collect::<Vec<_>>(),
        []
    );
    for form in FORMS {
        let (_, text) =
            run("ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b REGION=c EXECUTION_ENV=d PAGER=", form);
        assert!(text.contains("has no archive") && !text.contains("WARN"), "{form}: {text}");
    }
}

#[test]
fn the_tables_have_every_variable_of_the_manual() {
    let tables = format!("{:?}", (WITH_KEYS, WITH_ROLES, WEB_IDENTITY, WITH_WEB_IDENTITY, UNFIT));
    for rest in include_str!("../../../../docs/operating/ARCHIVE.md").split("AWS_").skip(1) {
        let name = rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_').next().unwrap();
        assert!(tables.contains(name), "AWS_{name}");
    }
}
