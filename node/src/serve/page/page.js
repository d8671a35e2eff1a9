// The status page. It polls status.json and shows it; only the server makes verdicts.
//
// Each report is built as new elements, which `patch` merges into the page. Strings only ever become text nodes or
// values of attributes, so a name cannot become markup.

/**
 * The parts of status.json that the page reads. node/src/health/report.rs explains the fields.
 * @typedef {"healthy" | "degraded" | "failing"} Verdict
 * @typedef {{verdict: Verdict, code: string, server: ?string, group?: string, what: string, next: string}} Problem
 * @typedef {{records: number[], seconds: number, copying: boolean}} Lag
 * @typedef {{url: string, state: string, restorable: ?string, age_seconds: ?number, backlog_bytes: number}} Archive
 * @typedef {{version: string, uptime_seconds: number, keys: number, clients: number, starting: ?string,
 *   disk_free_bytes: ?number, disk_size_bytes: ?number, memory_bytes: ?number, memory_limit_bytes: ?number,
 *   clock_offset_ms: number, archive: ?Archive, backup: ?{age_seconds: ?number, error: ?string},
 *   certificates: Record<string, number>}} Vitals
 * @typedef {{address: string, clients: ?string, replicate: ?string, asked: boolean, role: string, follows: ?string,
 *   lag: ?Lag, vitals: ?Vitals}} Server
 * @typedef {{name: string, kind: string, rows: number, bytes: number, memory_bytes: number}} Table
 * @typedef {{name: string, total: number, bounds_us: number[], counts: number[]}} Traffic
 * @typedef {{from: string, to: string}} Span
 * @typedef {{id: string, asked: boolean, state: string, leaderless: boolean, hash_slots: number, receiving: number,
 *   members: {clients: ?string, up: boolean}[]}} Group
 * @typedef {{verdict: Verdict, problems: Problem[], time_ms: number, servers: Server[], sync_replicas: number,
 *   cluster: ?{term: number, leader_seconds: ?number}, tables?: Table[], table_count?: number, traffic?: Traffic[],
 *   restorable?: ?Span[], groups?: Group[]}} Report
 */

/**
 * @typedef {{rate: number, median: ?number, p99: ?number}} Figures Latencies are in microseconds.
 * @typedef {{at: number, figures: Map<string, Figures>}} Sample The traffic between two reports; empty for a gap.
 * @typedef {{labels: string[], height: (value: number) => number}} Scale Heights go from 0 to 1.
 * @typedef {Node | string | false | null | undefined} Child
 */

// Editors and type checkers recognise a module by its exports.
export {};

const POLL_MS = 2000;
const TIMEOUT_MS = 6000;
/** Reports that lie further apart leave a gap in the charts. */
const GAP_MS = 10_000;
const HISTORY_MS = 600_000;
/** The charts widen in these steps until they show the whole history. */
const WINDOWS_MS = [15_000, 30_000, 60_000, 120_000, 180_000, 300_000];

const STATES = {
  healthy: { sign: "✓", title: "Healthy" },
  degraded: { sign: "!", title: "Degraded" },
  failing: { sign: "✕", title: "Failing" },
  lost: { sign: "?", title: "No contact with the server" },
  paused: { sign: "…", title: "Paused" },
};

/** @type {Record<string, string>} */
const ROLES = { single: "single server", waiting: "waiting for a leader", learner: "learner, without a vote" };

// Numbers and words

/** @param {number} value */
const whole = (value) => Math.round(value).toLocaleString("en");

/** @param {number} value */
const rounded = (value) => (value >= 100 ? whole(value) : String(Number(value.toFixed(1))));

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** A `B` for billions would read as bytes. @param {number} value */
const compact = (value) => COMPACT.format(value).replace("B", "bn");

/** @param {number} value @param {string} one */
const count = (value, one, many = `${one}s`) => `${whole(value)} ${value === 1 ? one : many}`;

/** @param {Child[]} parts */
const dotted = (...parts) => parts.filter(Boolean).join(" · ");

/** @param {number} ms */
const utc = (ms) => new Date(ms).toISOString().replace(/\.\d+/, "");

/** @param {string} text */
const shellWord = (text) => (/^[\w/:.@%+=,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** @param {number} bytes */
function size(bytes) {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${rounded(bytes / 1024 ** power)}\u00a0${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number} seconds */
function duration(seconds) {
  if (seconds < 120) return `${seconds < 10 ? rounded(seconds) : whole(seconds)}\u00a0s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)}\u00a0min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)}\u00a0h`;
  return `${whole(Math.floor(seconds / 86_400))}\u00a0days`;
}

/** @param {number} us */
function shortTime(us) {
  if (us < 1000) return `${rounded(us)}\u00a0µs`;
  return us < 1e6 ? `${rounded(us / 1000)}\u00a0ms` : duration(us / 1e6);
}

// Elements

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} tag @param {Record<string, string | number>} attributes @param {Child[]} children */
function element(tag, attributes, ...children) {
  const made = ["svg", "g", "path", "rect", "title"].includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, String(value));
  for (const child of children) if (child) made.append(child);
  return made;
}

/** @param {Child[]} children */
const small = (...children) => element("small", {}, ...children);

/** @param {string} text */
const code = (text) => element("code", {}, text);

/** Turns the parts between backticks into code. @param {string} text */
const prose = (text) => text.split("`").map((part, index) => (index % 2 ? code(part) : part));

/** @param {string} text */
const note = (text) => element("p", { class: "muted" }, ...prose(text));

/** @param {string} id @param {string} title @param {string} remark @param {Child[]} children */
const section = (id, title, remark, ...children) =>
  element("section", { id }, element("h2", {}, title, small(remark)), ...children);

/**
 * A drawing of 100 by 100 units, stretched to its box. The text beside it has its figures.
 * @param {Record<string, string | number>} attributes @param {Child[]} shapes
 */
const drawing = (attributes, ...shapes) =>
  element("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true", ...attributes }, ...shapes);

/** @param {"track" | "fill"} kind */
const bar = (kind, x = 0, width = 100, height = 100) => element("rect", { class: kind, x, y: 100 - height, width, height });

/** @param {number} share */
const meter = (share) => drawing({ class: "meter" }, bar("track"), bar("fill", 0, Math.max(0, share) * 100));

/** @param {string[]} headings @param {{key: string, tone?: Verdict, cells: Child[][]}[]} rows */
function table(headings, rows) {
  /** @param {Child[]} content @param {number} column */
  const cell = (content, column) =>
    column ? element("td", { "data-label": headings[column] }, ...content) : element("th", { scope: "row" }, ...content);
  const head = element("tr", {}, ...headings.map((heading) => element("th", { scope: "col" }, heading)));
  const body = rows.map(({ key, tone = "", cells }) => element("tr", { "data-key": key, class: tone }, ...cells.map(cell)));
  return element("table", {}, element("thead", {}, head), element("tbody", {}, ...body));
}

/** Returns the children by a key that is the same in the next report. @param {Element} parent */
function keyed(parent) {
  /** @type {Map<string, number>} */
  const seen = new Map();
  return new Map(
    [...parent.childNodes].map((child) => {
      const name = `${child.nodeName} ${child instanceof Element ? child.id || child.getAttribute("data-key") : ""}`;
      seen.set(name, (seen.get(name) ?? 0) + 1);
      return [`${name} ${seen.get(name)}`, child];
    }),
  );
}

/**
 * Makes `shown` equal to `wanted`. Unchanged nodes stay, and with them the selection and scroll positions. A selected
 * command or time does not change, so that it can be copied.
 * @param {Node} shown @param {Node} wanted
 */
function patch(shown, wanted) {
  if (shown.isEqualNode(wanted)) return;
  if (!(shown instanceof Element && wanted instanceof Element)) {
    shown.nodeValue = wanted.nodeValue;
    return;
  }
  const selection = getSelection();
  if (shown.localName === "code" && selection?.type === "Range" && selection.containsNode(shown, true)) return;

  for (const name of shown.getAttributeNames()) if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of wanted.attributes) shown.setAttribute(name, value);
  const [old, fresh] = [keyed(shown), keyed(wanted)];
  for (const [key, child] of old) if (!fresh.has(key)) child.remove();
  let next = shown.firstChild;
  for (const [key, child] of fresh) {
    const kept = old.get(key);
    if (kept) patch(kept, child);
    if (kept === next) next = kept.nextSibling;
    else shown.insertBefore(kept ?? child, next);
  }
}

/** @param {string} id @param {string} text */
function setText(id, text) {
  if (byId(id).textContent !== text) byId(id).textContent = text;
}

// Problems and servers

/** @param {Report} report */
const askedServer = (report) => report.servers.find((server) => server.asked);

/** Leaves out the domain of a long address, if the rest is unique. @param {string} address @param {Server[]} servers */
function serverName(address, servers) {
  /** @param {string} full */
  const short = (full) => (full.length > 28 ? full.replace(/^([a-z][\w-]*)\.[^:]+/i, "$1…") : full);
  const isUnique = servers.filter((server) => short(server.address) === short(address)).length === 1;
  return element("b", { title: address }, isUnique ? short(address) : address);
}

/** @param {Verdict} verdict */
const mark = (verdict, text = STATES[verdict].title) =>
  element("span", { class: "mark" }, `${STATES[verdict].sign}\u00a0${text}`);

/** @param {Report} report */
function problemsSection({ problems }) {
  const items = problems.map((problem) =>
    element(
      "li",
      { class: problem.verdict, "data-key": `${problem.code} ${problem.server ?? problem.group}` },
      small(mark(problem.verdict), problem.server && ` · ${problem.server}`),
      element("b", {}, ...prose(problem.what)),
      element("p", {}, element("span", { class: "muted" }, "Next step: "), ...prose(problem.next)),
    ),
  );
  return items.length > 0 && section("problems", "Problems", "", element("ul", {}, ...items));
}

/** Draws a column for each shard. All servers share one scale. @param {number[]} records @param {Report} report */
function shardColumns(records, report) {
  // The floor keeps the few records that are always on their way from filling a column.
  const top = Math.max(100, ...report.servers.flatMap((server) => server.lag?.records ?? []));
  if (records.length === 1) return meter(records[0] / top);
  const step = 100 / records.length;
  const columns = records.map((missing, shard) =>
    element(
      "g",
      {},
      element("title", {}, `shard ${shard}: ${count(missing, "record")} behind`),
      bar("track", shard * step, step * 0.8),
      missing > 0 && bar("fill", shard * step, step * 0.8, Math.max(10, (missing / top) * 100)),
    ),
  );
  return drawing({ class: "shards", width: records.length * 20 }, ...columns);
}

/** @param {Server} server @param {Report} report */
function lagView(server, report) {
  if (server.lag?.copying) return element("div", {}, "receiving a full copy");
  const { records = [], seconds = 0 } = server.lag ?? {};
  const total = records.reduce((sum, missing) => sum + missing, 0);
  if (records.length === 0 || (total === 0 && isApart(server))) return note("lag unknown");
  const amount = report.cluster ? count(total, "entry", "entries") : count(total, "record");
  const most = Math.max(...records);
  const worst = most > 0 && `most on shard ${records.indexOf(most)}: ${whole(most)}`;
  return element(
    "div",
    {},
    total === 0 ? "up to date" : dotted(`${amount} behind`, seconds >= 0.1 && duration(seconds)),
    shardColumns(records, report),
    records.length > 1 && small(dotted("lag by shard", worst)),
  );
}

/** Returns whether a server takes no part in replication now. @param {Server} server */
const isApart = (server) => ["unreachable", "waiting", "starting"].includes(server.role);

/** @param {Server} server @param {Server | undefined} root @param {Report} report */
function serverBox(server, root, report) {
  const problems = report.problems.filter((problem) => problem.server === server.address);
  const remarks = dotted(
    server.asked && "this server",
    server === root && server.role === "unreachable" && "the leader of this server",
    server.clients && `clients at ${server.clients}`,
    server.replicate && `followed at ${server.replicate}`,
    server.follows && server.follows !== root?.address && `follows ${server.follows}`,
  );
  const label = element(
    "div",
    {},
    serverName(server.address, report.servers),
    ` ${ROLES[server.role] ?? server.role}`,
    small(remarks),
    problems.length > 0 && small(mark(problems[0].verdict, count(problems.length, "problem"))),
  );
  const classes = ["server", server.role, isApart(server) ? "apart" : "", problems[0]?.verdict];
  return element("div", { class: classes.join(" ") }, label, server !== root && lagView(server, report));
}

/** @param {Report} report */
function serversSection(report) {
  const { servers, cluster, sync_replicas: confirming } = report;
  const root = cluster ? servers.find((server) => server.role === "leader") : servers[0];
  const others = servers.filter((server) => server !== root);
  const branches = others.map((server) =>
    element("li", { class: isApart(server) ? "apart" : "", "data-key": server.address }, serverBox(server, root, report)),
  );
  const vacancy = element("div", { class: "server apart" }, element("b", {}, "No leader"), small("as this member sees it"));
  const remark = dotted(
    cluster && `term ${cluster.term}`,
    cluster?.leader_seconds != null && root && `same leader for ${duration(cluster.leader_seconds)}`,
    confirming > 0 && `${count(confirming, "follower")} must confirm each write`,
    others.length === 0 && root?.role === "leader" && "no followers",
  );
  const tree = element(
    "div",
    { class: others.length > 0 ? "tree" : "tree alone" },
    root ? serverBox(root, root, report) : vacancy,
    element("ul", {}, ...branches),
  );
  return section("servers", cluster ? "Cluster" : "Servers", remark, tree);
}

/** The bar shows the amount above it. @param {string} text @param {number} amount @param {?number} limit */
const usage = (text, amount, limit) =>
  limit ? [text, meter(amount / limit), small(`of ${size(limit)}`)] : [text];

/** The cells of a server by their headings; null if it has no such thing. @type {Record<string, (vitals: Vitals) => ?Child[]>} */
const RESOURCES = {
  Disk: ({ disk_free_bytes: free, disk_size_bytes: all }) =>
    free === null ? null : usage(`${size(free)} free`, free, all),
  Memory: ({ memory_bytes: used, memory_limit_bytes: limit }) =>
    used === null ? null : usage(`${size(used)} used`, used, limit),
  Redis: ({ clients, keys, starting }) => (starting ? null : [count(clients, "client"), small(count(keys, "key"))]),
  Archive: ({ archive }) =>
    archive && [
      archive.state.replace("_", " "),
      archive.restorable && archive.age_seconds !== null && small(`up to ${duration(archive.age_seconds)} ago`),
      archive.backlog_bytes > 0 && small(`backlog ${size(archive.backlog_bytes)}`),
    ],
  "Last backup": ({ backup }) =>
    backup && [
      backup.age_seconds === null ? "none yet" : `${duration(backup.age_seconds)} ago`,
      backup.error && small("last attempt failed"),
    ],
  Clock: ({ clock_offset_ms: ms }) => [ms ? `${shortTime(Math.abs(ms) * 1000)} ${ms > 0 ? "ahead" : "behind"}` : "no offset"],
  Certificates: ({ certificates }) => {
    const lines = Object.entries(certificates).map(([port, left]) =>
      element("div", {}, left > 0 ? `${port}: ${duration(left)} left` : `${port}: expired ${duration(-left)} ago`),
    );
    return lines.length > 0 ? lines : null;
  },
};

/** @param {Report} report */
function resourcesSection({ servers }) {
  const measured = servers.flatMap(({ address, vitals }) => (vitals ? [{ address, vitals }] : []));
  const columns = Object.entries(RESOURCES).filter(([, cell]) => measured.some(({ vitals }) => cell(vitals)));
  const rows = measured.map(({ address, vitals }) => ({
    key: address,
    cells: [
      [serverName(address, servers), small(dotted(vitals.version, `up ${duration(vitals.uptime_seconds)}`))],
      ...columns.map(([, cell]) => cell(vitals) ?? ["–"]),
    ],
  }));
  const remark = rows.length < servers.length ? `known for ${rows.length} of ${servers.length} servers` : "";
  return section("resources", "Resources", remark, table(["Server", ...columns.map(([heading]) => heading)], rows));
}

// Charts

/**
 * Estimates a quantile of a histogram, as Prometheus does: evenly within a bucket, and at most the last bound.
 * @param {number[]} bounds @param {number[]} counts @param {number} share
 */
function quantile(bounds, counts, share) {
  let rank = share * counts.reduce((sum, samples) => sum + samples, 0);
  for (const [bucket, samples] of counts.entries()) {
    const low = bounds[bucket - 1] ?? 0;
    if (samples > 0 && rank <= samples) return low + ((bounds[bucket] ?? low) - low) * (rank / samples);
    rank -= samples;
  }
  return null;
}

/** Returns the traffic between two reports, or nothing across a restart or a gap. @param {Report} before @param {Report} after */
function trafficBetween(before, after) {
  /** @type {Map<string, Figures>} */
  const figures = new Map();
  const ms = after.time_ms - before.time_ms;
  const [earlier, later] = [askedServer(before), askedServer(after)];
  const hasRestarted = (later?.vitals?.uptime_seconds ?? 0) < (earlier?.vitals?.uptime_seconds ?? 0);
  // Behind a load balancer, the reports may come from different servers.
  if (ms <= 0 || ms > GAP_MS || hasRestarted || earlier?.address !== later?.address) return figures;
  for (const { name, total, bounds_us: bounds, counts } of after.traffic ?? []) {
    const old = before.traffic?.find((series) => series.name === name);
    const added = counts.map((samples, bucket) => samples - (old?.counts[bucket] ?? 0));
    if (!old || total < old.total || added.some((samples) => samples < 0)) continue;
    const rate = ((total - old.total) * 1000) / ms;
    figures.set(name, { rate, median: quantile(bounds, added, 0.5), p99: quantile(bounds, added, 0.99) });
  }
  return figures;
}

/** Returns a linear axis with a round top. @param {number} most @returns {Scale} */
function rateScale(most) {
  const power = 10 ** Math.floor(Math.log10(Math.max(most, 10)));
  const top = power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= most) ?? 10);
  return { labels: [top, top / 2, 0].map(compact), height: (rate) => rate / top };
}

/** Returns a logarithmic axis, because writes may take a thousand times as long as reads. @param {number} most @returns {Scale} */
function latencyScale(most) {
  const top = 10 ** Math.ceil(Math.log10(Math.max(most, 1e4)));
  return { labels: [top, top / 100, top / 1e4].map(shortTime), height: (us) => Math.max(0, 1 + Math.log10(us / top) / 4) };
}

/** @param {Sample[]} samples @param {string[]} names @param {keyof Figures} figure @param {(most: number) => Scale} scaleFor */
function chart(samples, names, figure, scaleFor) {
  const end = samples[samples.length - 1].at;
  const windowMs = WINDOWS_MS.find((ms) => ms >= end - samples[0].at) ?? HISTORY_MS;
  const series = names.map((name) => samples.map((sample) => sample.figures.get(name)?.[figure] ?? null));
  const scale = scaleFor(Math.max(...series.flat().map(Number)));
  const lines = series.map((values, index) => {
    const steps = values.map((value, at) => {
      if (value === null) return "";
      const x = 100 - (100 * (end - samples[at].at)) / windowMs;
      const point = `${x.toFixed(2)} ${(100 - 100 * scale.height(value)).toFixed(2)}`;
      // A tiny stroke makes a point between two gaps visible.
      return values[at - 1] == null ? `M${point}h0.1` : `L${point}`;
    });
    return element("path", { class: `series-${index}`, d: steps.join("") });
  });
  /** @param {string} name @param {string[]} labels */
  const axis = (name, ...labels) =>
    element("div", { class: `axis ${name}` }, ...labels.map((label) => element("span", {}, label)));
  return element(
    "div",
    { class: "chart", "aria-hidden": "true" },
    axis("y", ...scale.labels),
    drawing({}, element("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }), ...lines),
    axis("x", `${duration(windowMs / 1000)} earlier`, "last report"),
  );
}

/** @param {Report} report @param {Sample[]} samples */
function trafficSections({ traffic = [] }, samples) {
  if (traffic.length === 0) return [];
  const names = traffic.map((series) => series.name);
  /** @param {(figures: Figures | undefined, total: number) => string[]} describe Returns a figure and a remark. */
  const legend = (describe) => {
    const items = traffic.map(({ name, total }, index) => {
      const [figure, remark] = describe(samples[samples.length - 1].figures.get(name), total);
      const line = drawing({}, element("path", { class: `series-${index}`, d: "M5 50H95" }));
      return element("li", {}, line, `${name} `, element("b", {}, figure), small(remark));
    });
    return element("ul", { class: "legend" }, ...items);
  };
  const rates = legend((now, total) => [now ? `${rounded(now.rate)}/s` : "–", `${compact(total)} in all`]);
  const latencies = legend((now) =>
    now?.p99 && now.median ? [shortTime(now.p99), `median ${shortTime(now.median)}`] : ["–", "no samples"],
  );
  return [
    section("rate", "Requests", "per second, on this server", chart(samples, names, "rate", rateScale), rates),
    section("latency", "Latency", "estimated 99th percentile, log scale", chart(samples, names, "p99", latencyScale), latencies),
  ];
}

// Groups, tables and the archive

/** @param {Report} report */
function groupsSection({ groups = [], problems }) {
  if (groups.length === 0) return null;
  const rows = groups.map(({ id, asked, state, leaderless, hash_slots: owned, receiving, members }) => {
    // The problems of servers belong to the asked group.
    const tone = problems.find(({ group }) => (group ? group === id : asked))?.verdict;
    const [shown, isSilent] = [leaderless ? "no leader" : state, state === "unreachable"];
    const cells = [
      [id, asked && small("this group")],
      [tone ? mark(tone, shown) : shown],
      [element("bdi", {}, leaderless ? "none" : (!isSilent && members[0]?.clients) || "unknown")],
      [isSilent ? "unknown" : `${members.filter(({ up }) => up).length} of ${members.length}`],
      [whole(owned), receiving > 0 && small(`receives ${whole(receiving)}`), meter(owned / 16384)],
    ];
    return { key: id, tone, cells };
  });
  const list = element("div", { class: "scroll" }, table(["Group", "State", "Leader", "Members up", "Hash slots"], rows));
  return section("groups", "Groups", groups[0].leaderless ? "as this group's last leader saw them" : "", list);
}

/** @param {Report} report */
function tablesSection({ tables = [], table_count: all = 0 }) {
  if (tables.length === 0) return section("tables", "Tables", "", note("The server reports no tables."));
  const rows = tables.map(({ name, kind, rows, bytes, memory_bytes: memory }) => ({
    key: name,
    cells: [
      [element("bdi", {}, name), small(kind)],
      [(kind === "large" ? "≈" : "") + (rows < 1e6 ? whole(rows) : compact(rows))],
      [size(bytes), meter(bytes / Math.max(1, tables[0].bytes))],
      [size(memory)],
    ],
  }));
  const list = element("div", { class: "scroll" }, table(["Name", "Rows", "Size", "Memory"], rows));
  return section("tables", "Tables", all > rows.length ? `the largest ${rows.length} of ${whole(all)}` : "", list);
}

/** @param {Report} report */
function restoreSection(report) {
  const [archive, spans] = [askedServer(report)?.vitals?.archive, report.restorable];
  /** @param {string} remark @param {Child[]} children */
  const titled = (remark, ...children) => section("restore", "Restorable times", remark, ...children);
  if (!archive) return titled("", note("This server reports no archive. With `--archive URL`, past states can be restored."));
  if (!spans) return titled("", note("The server has not read its archive yet."));
  if (spans.length === 0) return titled("", note("The archive has no restorable time yet."));

  const [start, newest] = [Date.parse(spans[0].from), spans[spans.length - 1].to];
  const length = Math.max(1, Math.max(report.time_ms, Date.parse(newest)) - start);
  /** @param {string} time */
  const x = (time) => (99.5 * (Date.parse(time) - start)) / length;
  const bars = spans.map(({ from, to }) => bar("fill", x(from), x(to) - x(from) + 0.5));
  const items = spans.map(({ from, to }) => element("li", { "data-key": from }, code(from), " to ", code(to)));
  return titled(
    dotted(`from ${duration(length / 1000)} ago`, spans.length > 1 && count(spans.length - 1, "gap")),
    drawing({ class: "timeline" }, bar("track"), ...bars),
    element("ul", { class: "scroll" }, ...items.reverse()),
    small("To restore one of these times into a new directory:"),
    element("code", { class: "command" }, `slotcask restore ${shellWord(archive.url)} restored --at ${newest}`),
  );
}

// Polling

/** The last report that was shown, and the browser's time of it. @type {?{report: Report, at: number}} */
let last = null;
/** @type {Sample[]} */
let history = [];

/** @param {keyof typeof STATES} state @param {string} summary */
function showState(state, summary) {
  const { sign, title } = STATES[state];
  byId("banner").className = state;
  byId("report").classList.toggle("stale", state === "lost" || state === "paused");
  setText("sign", sign);
  setText("verdict", title);
  setText("summary", summary);
  document.title = dotted(`${sign} ${title}`, location.host, "slotcask");
}

/** @param {Report} report */
function showReport(report) {
  const at = Date.now();
  history = history.filter((sample) => sample.at <= at && at - sample.at < HISTORY_MS);
  history.push({ at, figures: last ? trafficBetween(last.report, report) : new Map() });
  const sections = [
    problemsSection(report),
    serversSection(report),
    groupsSection(report),
    ...trafficSections(report, history),
    resourcesSection(report),
    tablesSection(report),
    restoreSection(report),
  ];
  patch(byId("report"), element("div", { id: "report" }, ...sections));
  const [asked, problems] = [askedServer(report), report.problems.length];
  setText("identity", dotted(asked?.address, asked?.vitals && `version ${asked.vitals.version}`));
  setText("updated", `Report of ${utc(report.time_ms)}`);
  showState(report.verdict, `The server reports ${problems > 0 ? count(problems, "problem") : "no problems"}.`);
  last = { report, at };
}

/** @param {string} reason */
function showLost(reason) {
  const age = last ? ` The figures below are ${duration(Math.max(0, Date.now() - last.at) / 1000)} old.` : "";
  showState("lost", `${reason}, so its health is unknown.${age} This page keeps trying.`);
}

/** Withdraws the verdict, which the title of a hidden tab would go on claiming. */
function showPaused() {
  showState("paused", "This page does not ask its server while it is hidden.");
}

async function poll() {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  let reason = "The server cannot be reached";
  try {
    const response = await fetch("status.json", { cache: "no-store", signal });
    if (!response.ok) return showLost(`The server or a proxy answers with HTTP status ${response.status}`);
    reason = "The server's answer cannot be read (try a reload)";
    showReport(await response.json());
  } catch (error) {
    console.debug(error);
    showLost(signal.aborted ? `The server has not answered within ${duration(TIMEOUT_MS / 1000)}` : reason);
  }
}

async function run() {
  for (;;) {
    while (document.hidden) {
      showPaused();
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
    await poll();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

// A phone may stop the timers of a hidden page before the loop has noticed.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) showPaused();
});

run();
