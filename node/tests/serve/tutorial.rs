//! Runs `docs/start/TUTORIAL.md` as its reader does: the `sh` blocks in one shell, in order. Each must print the `text`
//! block that follows it, or nothing if there is none. In a `text` block, `…` stands for the rest of a line.

use crate::addresses::free_address;
use crate::common::{Place, slotcask};
use std::fs::{File, read_to_string};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

const PAGE: &str = include_str!("../../../docs/start/TUTORIAL.md");
/// The ports that the page uses.
const PORTS: [&str; 6] = ["6381", "6382", "6383", "7081", "7082", "7083"];
/// Time limit of the whole page, as an argument of `timeout`.
const TIME_LIMIT: &str = "300s";
/// Separates the outputs of the blocks.
const END_OF_BLOCK: &str = "-- end of block --\n";

/// Runs before the page. Cargo would build for minutes, so this build's binary and [`program`] stand in for its results.
const PRELUDE: &str = r#"
cargo() {
    case $1 in
        install | add) ;;
        new) mkdir "$2" ;;
        run) "$TEST_BINARY" --exact "$TEST_NAME" --ignored --nocapture --quiet | sed '1,/^running 1 test$/d' ;;
        *) return 1 ;;
    esac
}
# Prints answers as on a terminal.
redis-cli() { command redis-cli --no-raw "$@"; }
"#;

mod program {
    use slotcask::Store;

    fn main() -> slotcask::Result<()> {
        let store = Store::open("db")?; // a directory, created if missing
        let stock = store.map::<String, String>("keys")?; // a table, created if missing

        stock.put("lamps", "3")?; // durable when this returns
        stock.put("sofas", "1")?;

        for pair in &stock {
            let (item, count) = pair?;
            println!("{item}: {count}");
        }
        store.close()
    }

    #[test]
    #[ignore = "the tutorial's `cargo run` starts it"]
    fn run() {
        if std::env::var_os("TEST_BINARY").is_some() {
            main().expect("the program succeeds");
            // Ends before the test harness prints its summary.
            std::process::exit(0);
        }
    }
}

/// Returns the language and the content of each fenced block.
fn blocks(page: &str) -> Vec<(&str, &str)> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.map(|block| block.split_once('\n').expect("a block has lines")).collect()
}

/// Returns each `sh` block with its expected output.
fn steps(page: &str) -> Vec<(&str, &str)> {
    let mut steps = Vec::new();
    for (language, content) in blocks(page) {
        match language {
            "sh" => steps.push((content, "")),
            "text" => steps.last_mut().expect("commands precede their output").1 = content,
            _ => assert_eq!(language, "rust", "no test runs this block: {content}"),
        }
    }
    steps
}

/// Compares an output with the page's, line by line. Ignores the width of columns, which depends on the ports.
fn is_as_shown(output: &str, shown: &str) -> bool {
    let lines = |text: &str| -> Vec<String> {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let (output, shown) = (lines(output), lines(shown));
    output.len() == shown.len()
        && output.iter().zip(&shown).all(|(line, shown)| match shown.strip_suffix('…') {
            Some(start) => line.starts_with(start),
            None => line == shown,
        })
}

/// Replaces the ports of the page by free ones.
fn with_free_ports(page: &str) -> String {
    // Two passes, because a free port may contain the digits of one of the page.
    let marked =
        PORTS.iter().fold(page.to_owned(), |page, port| page.replace(port, &format!("<{port}>")));
    PORTS.iter().fold(marked, |page, port| {
        page.replace(&format!("<{port}>"), &free_address().port().to_string())
    })
}

/// Prepares a shell that has `home` as its home, the binary on its path, and its own process group.
fn shell(script: &str, home: &Path) -> Command {
    let binary = slotcask(&[]);
    let folder = Path::new(binary.get_program()).parent().expect("the binary is in a folder");
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").expect("there is a path"));
    let (_, module) = module_path!().split_once("::").expect("this file is a module");
    // `timeout` ends the whole group, even if this test is killed first.
    let mut shell = Command::new("timeout");
    shell.args(["--signal=KILL", TIME_LIMIT, "bash", "-e", "-o", "pipefail", "-c", script]);
    shell.env_clear().env("PATH", path).env("HOME", home).current_dir(home);
    shell.env("TEST_BINARY", std::env::current_exe().expect("the test has a path"));
    shell.env("TEST_NAME", format!("{module}::program::run"));
    shell.stdin(Stdio::null()).process_group(0);
    shell
}

/// Kills the processes that remain in a group. Returns whether there were any.
fn kill_group(id: u32) -> bool {
    let killed = Command::new("kill").args(["-KILL", "--", &format!("-{id}")]).output();
    killed.expect("there is kill").status.success()
}

/// Returns the logs that the servers have left in the tutorial's directory.
fn server_logs(dir: &Path) -> String {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let logs = paths.filter(|path| path.extension().is_some_and(|end| end == "log"));
    logs.map(|path| format!("{}:\n{}", path.display(), read_to_string(&path).unwrap_or_default()))
        .collect()
}

#[test]
fn the_program_of_the_page_is_the_compiled_one() {
    let programs: Vec<_> = blocks(PAGE).into_iter().filter(|block| block.0 == "rust").collect();
    let [(_, shown)] = programs[..] else { panic!("the page has one program") };
    let indented = shown.lines().map(|line| format!("    {line}").trim_end().to_owned() + "\n");
    let module = format!("mod program {{\n{}\n    #[test]", indented.collect::<String>());
    assert!(include_str!("tutorial.rs").contains(&module), "this file lacks:\n{module}");
}

#[test]
fn the_commands_print_what_the_page_shows_and_leave_no_process() {
    if let Err(error) = Command::new("redis-cli").arg("--version").output() {
        return crate::skip::skip("redis-cli", &error.to_string());
    }
    let page = with_free_ports(PAGE);
    let steps = steps(&page);
    assert!(!steps.is_empty());
    let commands =
        steps.iter().map(|(commands, _)| format!("{commands}printf %s '{END_OF_BLOCK}'\n"));
    let script = PRELUDE.to_owned() + &commands.collect::<String>();

    // Files, because a server that outlives the shell would keep a pipe open.
    let place = Place::new();
    let create = |name| File::create(place.path(name)).expect("the file can be created");
    let mut shell = shell(&script, &place.path(""));
    let mut child =
        shell.stdout(create("stdout")).stderr(create("stderr")).spawn().expect("there is timeout");
    let status = child.wait();
    let has_left_processes = kill_group(child.id());

    let read = |name| read_to_string(place.path(name)).expect("the output is text");
    let (stdout, logs) = (read("stdout"), read("stderr") + &server_logs(&place.path("shop")));
    let mut outputs = stdout.split_inclusive(END_OF_BLOCK);
    for (commands, shown) in steps {
        let output = outputs.next().unwrap_or_default();
        let whole = output.strip_suffix(END_OF_BLOCK);
        assert!(
            whole.is_some_and(|output| is_as_shown(output, shown)),
            "{commands}\nshould succeed and print:\n{shown}\nbut printed:\n{output}\n{status:?}\n{logs}"
        );
    }
    assert!(!has_left_processes, "the tutorial leaves a process running\n{logs}");
}
