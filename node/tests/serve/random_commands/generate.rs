//! Makes random steps from the templates.

use super::templates::TYPES;
use super::wire::{Words, shown, words};

/// 2100-01-01, in milliseconds. Expiry times from here on are absolute, and so are equal on both servers.
pub const FAR_FUTURE: usize = 4_102_444_800_000;
pub const DATABASES: [&str; 3] = ["0", "1", "9"];

/// Runs the commands in `ARGV`, each after the number of its words.
const SCRIPT: &str = "redis.setresp(tonumber(ARGV[1])) local answers, at = {}, 2 \
    while at <= #ARGV do local last = at + ARGV[at] \
    answers[#answers + 1] = redis.pcall(unpack(ARGV, at + 1, last)) or false at = last + 1 end return answers";

const SHORT_VALUES: [&[u8]; 12] = [
    b"1",
    b"-7",
    b"10",
    b"3.5",
    b"abc",
    b"ohmytext",
    b"mynewtext",
    b"",
    b"9223372036854775807",
    b"\x7f\0\xff\r\n",
    b"0",
    b"aaaaaaaaaaaaaaaaaaaaaaaaaa",
];

/// No small positive number is among these: as a time to live, it would make answers depend on the clock.
const WRONG_WORDS: [&str; 10] =
    ["", "x", "-1", "0", "1.5", "nan", "(", "NX", "9223372036854775808", "-9223372036854775809"];

/// Commands that take effect together.
pub enum Step {
    Alone(Words),
    /// The commands before `MULTI`, and those within it.
    Transaction(Vec<Words>, Vec<Words>),
    /// The protocol of the script's calls, and its commands.
    Script(usize, Vec<Words>),
}

impl Step {
    pub fn commands(&self) -> &[Words] {
        match self {
            Self::Alone(command) => std::slice::from_ref(command),
            Self::Transaction(_, commands) | Self::Script(_, commands) => commands,
        }
    }

    pub fn requests(&self) -> Vec<Words> {
        match self {
            Self::Alone(command) => vec![command.clone()],
            Self::Transaction(before, commands) => {
                [before, &[words("MULTI")][..], commands, &[words("EXEC")]].concat()
            }
            Self::Script(protocol, commands) => {
                let mut request = vec![b"EVAL".to_vec(), SCRIPT.into(), b"0".to_vec()];
                request.push(protocol.to_string().into());
                for command in commands {
                    request.push(command.len().to_string().into());
                    request.extend(command.iter().cloned());
                }
                vec![request]
            }
        }
    }

    pub fn shown(&self) -> String {
        let list = |commands: &[Words]| {
            let one = |command: &Words| {
                let first: Vec<_> = command.iter().take(14).map(|word| shown(word)).collect();
                first.join(" ") + if command.len() > 14 { " .." } else { "" }
            };
            commands.iter().map(one).collect::<Vec<_>>().join("; ")
        };
        match self {
            Self::Script(protocol, commands) => {
                format!("script, RESP{protocol}: {}", list(commands))
            }
            _ => list(&self.requests()),
        }
    }
}

struct Template {
    marks: &'static str,
    text: &'static str,
}

pub struct Generator {
    state: u64,
    templates: Vec<Template>,
    is_old_redis: bool,
    /// Time part of the newest id of a stream's entry.
    last_id: usize,
}

impl Generator {
    /// `types` has names of [`TYPES`] with commas between them, or is empty for all.
    pub fn new(seed: u64, types: &str, is_old_redis: bool) -> Self {
        let is_chosen = |name| types.is_empty() || types.split(',').any(|chosen| chosen == name);
        let lines = TYPES.iter().filter(|(name, _)| is_chosen(*name));
        let lines = lines.flat_map(|(_, lines)| lines.split([';', '\n'])).map(str::trim);
        let templates = lines.filter(|line| !line.is_empty()).map(|line| {
            let text = line.trim_start_matches(['!', '@', '?', '^']);
            Template { marks: &line[..line.len() - text.len()], text }
        });
        let templates = templates.filter(|found| !(is_old_redis && found.marks.contains('^')));
        Self { state: seed, templates: templates.collect(), is_old_redis, last_id: 0 }
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.state = (self.state.wrapping_mul(6_364_136_223_846_793_005))
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % end
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// A number that is mostly below `usual`, and otherwise below `rare`.
    fn skewed(&mut self, usual: usize, rare: usize) -> usize {
        let end = self.pick(&[usual, usual, rare]);
        self.below(end)
    }

    pub fn step(&mut self) -> Step {
        let count = 1 + self.below(6);
        match self.below(2000) {
            0 => Step::Alone(words("FLUSHDB")),
            1..=80 => Step::Transaction(Vec::new(), self.commands(count, |_| true)),
            81..=100 => {
                // Unlike in Redis, the change of a consumer group ends a watch, and PFCOUNT does not.
                let differs = |name: &[u8]| {
                    name == b"PFCOUNT"
                        || name.starts_with(b"X") && !matches!(name, b"XADD" | b"XDEL" | b"XTRIM")
                };
                let between = self.commands(1, |it| it.len() > 1 && !differs(&it[0])).remove(0);
                let watch = vec![b"WATCH".to_vec(), between[1].clone(), self.word("A", None)];
                Step::Transaction(vec![watch, between], self.commands(count, |_| true))
            }
            101..=200 => {
                // Lua's stack limits the arguments. Redis 7.0 refuses blocking commands in scripts.
                let is_old = self.is_old_redis;
                let fits = |command: &Words| command.len() < 2000 && !(is_old && blocks(command));
                Step::Script(2 + self.below(2), self.commands(count, fits))
            }
            _ => Step::Alone(self.command(true)),
        }
    }

    fn commands(&mut self, count: usize, fits: impl Fn(&Words) -> bool) -> Vec<Words> {
        std::iter::repeat_with(|| self.command(false)).filter(fits).take(count).collect()
    }

    fn command(&mut self, is_alone: bool) -> Words {
        let (marks, text) = loop {
            let at = self.below(self.templates.len());
            let Template { marks, text } = self.templates[at];
            if (is_alone || !marks.contains('@')) && (!marks.contains('?') || self.below(10) == 0) {
                break (marks, text);
            }
        };
        let (mut command, mut arguments) = (Vec::new(), Vec::new());
        for part in text.split(' ') {
            if let Some(group) =
                part.strip_suffix('+').filter(|group| group.ends_with(char::is_alphabetic))
            {
                self.repeat(group, &mut command);
                continue;
            }
            let part = self.pick(&part.split('|').collect::<Vec<_>>());
            if part != "_" {
                if !command.is_empty() && !"K L H S Z X A B Y G U".split(' ').any(|key| key == part)
                {
                    arguments.push(command.len());
                }
                command.push(self.word(part, None));
            }
        }
        // Before 7.4, Redis does not check the range of a missing key.
        let is_lax = self.is_old_redis && matches!(&command[0][..], b"BITCOUNT" | b"BITPOS");
        if !marks.contains('!') && !is_lax && self.below(20) == 0 {
            let wrong = self.pick(&WRONG_WORDS).into();
            match self.below(4) {
                0 => command.truncate(1 + self.below(command.len())),
                1 => command.push(wrong),
                _ if arguments.is_empty() => {}
                _ => command[self.pick(&arguments)] = wrong,
            }
        }
        command
    }

    /// Long runs have consecutive elements, so that one command can remove most of what another has added.
    fn repeat(&mut self, group: &str, command: &mut Words) {
        let (count, first) = match self.below(200) {
            0 => (self.below(3000), Some(self.below(12))),
            1..=40 => (self.below(400), Some(self.below(12))),
            _ => (self.below(4), None),
        };
        if command.last().is_some_and(|word| word == b"FIELDS") {
            command.push((count + 1).to_string().into());
        }
        for at in 0..=count {
            for part in group.split(',') {
                command.push(self.word(part, first.map(|first| first + at)));
            }
        }
    }

    fn key(&mut self, letter: &str) -> String {
        format!("{}{}", letter.to_lowercase(), self.below(3))
    }

    fn score(&mut self) -> String {
        match self.below(30) {
            0 => self
                .pick(&["inf", "-inf", "0.1", "1e300", "-2.5e-7", "9007199254740993"])
                .to_owned(),
            1..=15 => (self.below(20) as i64 - 5).to_string(),
            _ => (self.below(4000) as f64 / 4.0 - 200.0).to_string(),
        }
    }

    fn word(&mut self, placeholder: &str, number: Option<usize>) -> Vec<u8> {
        let text = match placeholder {
            "K" | "L" | "H" | "S" | "Z" | "X" if self.below(60) > 0 => self.key(placeholder),
            "K" | "L" | "H" | "S" | "Z" | "X" | "A" => {
                let letter = self.pick(&["K", "L", "H", "S", "Z", "X"]);
                self.key(letter)
            }
            "B" | "Y" | "G" | "U" | "C" => self.key(placeholder),
            "D" => format!("group{}", self.below(2)),
            "V" if self.below(5) == 0 => {
                return (0..self.below(30_000)).map(|_| self.below(256) as u8).collect();
            }
            "V" | "W" => return self.pick(&SHORT_VALUES).to_vec(),
            "M" => return element(number.unwrap_or_else(|| self.skewed(16, 400))),
            "N" => (self.below(40) as i64 - 20).to_string(),
            "Q" => self.skewed(8, 400).to_string(),
            "P" => self.skewed(90, 40_000).to_string(),
            "O" => self.skewed(90, 300_000).to_string(),
            "F" => self.score(),
            "R" => match self.below(6) {
                0 => "-inf".to_owned(),
                1 => "+inf".to_owned(),
                2 => format!("({}", self.score()),
                _ => self.score(),
            },
            "E" => match self.pick(&["-", "+", "(", "[", "["]) {
                end @ ("-" | "+") => end.to_owned(),
                start => return [start.into(), self.word("M", None)].concat(),
            },
            "T" => (FAR_FUTURE + 1000 * self.below(50)).to_string(),
            "I" => {
                self.last_id += usize::from(self.below(4) > 0);
                let sequence = self.pick(&["", "-0", "-1", "-*", "-*"]);
                format!("{}{sequence}", self.last_id)
            }
            "J" => {
                let time =
                    self.last_id.saturating_sub(number.unwrap_or_else(|| self.skewed(30, 300)));
                format!("{time}{}", self.pick(&["", "-0", "-0", "-1"]))
            }
            "HASH" => {
                self.pick(&["65cd25028f98f158", "78AF5F94892F3950", "2d06800538d394c2"]).to_owned()
            }
            "LON" => format!("{:.6}", 12.0 + self.below(4_000_000) as f64 / 1e6),
            "LAT" => format!("{:.6}", 36.0 + self.below(3_000_000) as f64 / 1e6),
            word => word.to_owned(),
        };
        text.into_bytes()
    }
}

pub fn blocks(command: &Words) -> bool {
    [b"BL", b"BR", b"BZ"].iter().any(|start| command[0].starts_with(*start))
}

/// The element with this number: a short value, an integer, or a text of up to 5,000 bytes.
fn element(number: usize) -> Vec<u8> {
    let len = match number {
        0..12 => return SHORT_VALUES[number].to_vec(),
        _ if number.is_multiple_of(5) => return number.to_string().into_bytes(),
        _ if number % 97 == 14 => 300 + number * 131 % 4700,
        _ if number % 31 == 13 => 240 + number % 32,
        _ => number % 24,
    };
    format!("m{number}{}", "-".repeat(len)).into_bytes()
}
