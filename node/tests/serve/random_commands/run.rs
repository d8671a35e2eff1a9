//! Sends random steps to a server in pipelines, and has the oracle judge them.

use super::generate::{Generator, Step, blocks};
use super::oracle::{Contents, Oracle, is_scan, scan};
use super::wire::{Wire, words};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// Commands between two comparisons of all keys. The protocol and the server change at the same time.
const PERIOD: usize = 400;

pub struct Run {
    pub oracle: Oracle,
    pub generator: Generator,
    /// How often a key of each type has grown beyond the size of one value, and shrunk below it.
    pub crossings: BTreeMap<String, [usize; 2]>,
    pub is_cluster: bool,
    contents: Contents,
    recent: VecDeque<String>,
}

impl Run {
    pub fn new(redis: SocketAddr, seed: u64, types: &str) -> Self {
        let oracle = Oracle::at(redis);
        let generator = Generator::new(seed, types, oracle.is_old);
        let (crossings, contents, recent) = Default::default();
        Self { oracle, generator, crossings, is_cluster: false, contents, recent }
    }

    /// Connects to the server, and brings both connections into the same state.
    fn connect(&mut self, address: SocketAddr) -> Wire {
        let mut ours = Wire::to(address);
        self.oracle.redis = Wire::to(self.oracle.address);
        let hello = words(&format!("HELLO {}", 2 + self.generator.below(2)));
        for wire in [&mut ours, &mut self.oracle.redis] {
            assert!(!wire.ask(hello.clone()).is_error());
        }
        ours
    }

    fn explain(&self, difference: &str) -> String {
        format!(
            "{difference}\nin or before the last of these steps:\n{}",
            Vec::from(self.recent.clone()).join("\n")
        )
    }

    fn judge(&mut self, step: &Step, ours: &mut Wire) -> Result<(), String> {
        let answers = match is_scan(step) {
            true => vec![scan(ours, &step.commands()[0])],
            false => ours.answers(step.requests().len()),
        };
        self.recent.push_back(step.shown());
        self.recent.drain(..self.recent.len().saturating_sub(20));
        self.oracle.judge(step, answers).map_err(|difference| self.explain(&difference))
    }

    /// Runs at least `count` commands, on each of the servers in turn.
    pub fn commands(&mut self, servers: &[SocketAddr], count: usize) -> Result<(), String> {
        for (_, address) in (0..count.div_ceil(PERIOD)).zip(servers.iter().cycle()) {
            let (mut ours, mut done) = (self.connect(*address), 0);
            while done < PERIOD {
                let mut steps = vec![self.generator.step()];
                let len = 1 + self.generator.below(24);
                // A scan needs the answer to one request for the next, so it ends the pipeline.
                while steps.len() < len && !steps.last().is_some_and(is_scan) {
                    steps.push(self.generator.step());
                }
                let sent = steps.iter().filter(|step| !is_scan(step));
                ours.send(&sent.flat_map(Step::requests).collect::<Vec<_>>());
                for step in &steps {
                    self.judge(step, &mut ours)?;
                    done += step.commands().len();
                }
            }
            let contents = self.oracle.contents(*address);
            self.oracle
                .judge_contents(&contents)
                .map_err(|difference| self.explain(&difference))?;
            self.count_crossings(contents);
        }
        Ok(())
    }

    fn count_crossings(&mut self, contents: Contents) {
        for (place, now) in &contents {
            let Some(before) = self.contents.get(place).filter(|before| before[0] == now[0]) else {
                continue;
            };
            let kind = String::from_utf8_lossy(now[0].bytes()).into_owned();
            let limit = if kind == "string" { 16 << 10 } else { 2 << 10 };
            let [was, is] = [before, now].map(|content| content[2].leaves().concat().len() > limit);
            self.crossings.entry(kind).or_default()[usize::from(was)] += usize::from(was != is);
        }
        self.contents = contents;
    }

    /// Calls `kill` while the server works on a pipeline; it returns the address of a server with the same data. That
    /// must have all answered steps, and then some of the following ones, whole and in order.
    ///
    /// Returns the number of steps without an answer.
    pub fn kill(
        &mut self,
        address: SocketAddr,
        kill: impl FnOnce() -> SocketAddr,
    ) -> Result<usize, String> {
        // Redis cannot repeat a draw whose answer was lost. The command between WATCH and MULTI is a step of its own.
        let is_repeatable = |step: &Step| match step {
            Step::Alone(command) => command[0] != b"SPOP" && !is_scan(step),
            Step::Transaction(before, _) => before.is_empty(),
            Step::Script(..) => true,
        };
        // A cluster returns the elements of a blocking pop if its member dies before it confirms the answer, which
        // Redis cannot imitate. In a transaction, a pop has no receipt. `receipts.rs` tests those that have one.
        let is_cluster = self.is_cluster;
        let without_receipt = |step| match step {
            Step::Alone(pop) if is_cluster && blocks(&pop) => Step::Transaction(vec![], vec![pop]),
            step => step,
        };
        let mut ours = self.connect(address);
        let steps = std::iter::repeat_with(|| self.generator.step()).filter(is_repeatable);
        let steps: Vec<_> = steps.map(without_receipt).take(150).collect();
        let (first, rest) = steps.split_at(1 + self.generator.below(50));
        ours.send(&first.iter().flat_map(Step::requests).collect::<Vec<_>>());
        first[..first.len() - 1].iter().try_for_each(|step| self.judge(step, &mut ours))?;
        ours.send(&rest.iter().flat_map(Step::requests).collect::<Vec<_>>());
        self.judge(&first[first.len() - 1], &mut ours)?;
        let contents = self.oracle.contents(kill());

        let mut rest = rest.iter().peekable();
        while let Some(step) = rest.peek() {
            let answers = step.requests().iter().map(|_| ours.receive()).collect::<Result<_, _>>();
            let Ok(answers) = answers else { break };
            self.oracle
                .judge(step, answers)
                .map_err(|text| format!("{text}\nin {}", step.shown()))?;
            rest.next();
        }
        let (unanswered, mut differences) = (rest.len(), Vec::new());
        while let Err(difference) = self.oracle.judge_contents(&contents) {
            differences.push(difference);
            let Some(step) = rest.next() else {
                differences.dedup();
                return Err(format!(
                    "no state after the last answer has survived:\n{}",
                    differences.join("\n")
                ));
            };
            self.oracle.redis.ask_all(&step.requests());
        }
        Ok(unanswered)
    }
}
