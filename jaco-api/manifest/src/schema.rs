//! The JSON Schema of `jaco.yaml`, for editors: the form of the value of each key. A test checks that it has the same
//! keys as the tables in [`jaco`](super::jaco).
//!
//! It describes only the form of a value. References, for example to services, are checked by resolving the manifest.

use serde_json::{Map, Value, json};

use crate::jaco::GUARDS;

/// A mapping of `jaco.yaml`.
struct MappingSchema {
    /// Its name with the article, as in the tables of keys.
    of: &'static str,
    required: &'static [&'static str],
    keys: &'static [SchemaKey],
}

/// A key with its name, its description and the form of its value.
struct SchemaKey(&'static str, &'static str, Shape);

/// The form of a value.
enum Shape {
    /// A text that matches a regular expression. Numbers count as text.
    Text(&'static str),
    /// One of these words.
    Words(&'static [&'static str]),
    /// `auto`, `off` or the name of a certificate. Many editors parse `off` as a boolean.
    Certificate,
    /// `on` or `off`, which many editors parse as a boolean.
    Switch,
    /// An integer in this range.
    Number(u32, u32),
    /// A list of different texts that match a regular expression.
    Texts(&'static str),
    /// A list of mappings.
    Tables(&'static MappingSchema),
    /// A simple value, or a mapping with more options.
    Either(&'static Shape, &'static MappingSchema),
    /// Mappings by name.
    Named(&'static MappingSchema),
    /// A string or a list of strings.
    Command,
    /// A duration, a schedule or `off`, which many editors parse as a boolean.
    Interval,
    /// A mapping.
    Mapping(&'static MappingSchema),
    /// `true` or `false`, in any spelling of YAML 1.1.
    Truth,
    /// A text that matches a regular expression, or a list of such texts without duplicates.
    OneOrMore(&'static str),
    /// Texts by name. The names match a regular expression.
    Pairs(&'static str),
    /// Headers by name, or a mapping with one of the keys of the table.
    Headers(&'static MappingSchema),
}

use Shape::{
    Certificate, Command, Either, Headers, Interval, Mapping, Named, Number, OneOrMore, Pairs,
    Switch, Tables, Text, Texts, Truth, Words,
};

/// A text with a variable.
const VARIABLE: &str = "\\$\\{|^\\$\\w+$";
/// A DNS label.
const LABEL: &str = "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$";
/// A URL with a host.
const URL: &str = "^\\s*[hH][tT][tT][pP][sS]?://[^\\s/?#@{}$]+[^\\s{}$]*\\s*$";
/// An IP address or a block of addresses.
const BLOCK: &str = "^\\s*[0-9a-fA-F.:]+(/[0-9]{1,3})?\\s*$";
/// The name of an HTTP header.
const HEADER: &str = "^[a-zA-Z0-9!#$%&'*+.^_`|~-]{1,128}$";
/// The name of a service, network or volume.
const NAME: &str = "^[a-zA-Z0-9][a-zA-Z0-9_.-]*$";

static JACO: MappingSchema = MappingSchema {
    of: "jaco.yaml",
    required: &["deployment"],
    keys: &[
        SchemaKey(
            "deployment",
            "Name of the deployment: a DNS label of at most 40 characters, unique in the cluster.",
            Text("^[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?$"),
        ),
        SchemaKey(
            "environment",
            "File of variables for this file and the compose file, relative to jaco.yaml.",
            Text(""),
        ),
        SchemaKey("services", "Settings for services of the compose file.", Tables(&SERVICE)),
        SchemaKey("routes", "Routes from domains and paths to services.", Tables(&ROUTE)),
        SchemaKey(
            "routes_from_labels",
            "Turns the labels of this proxy into routes.",
            Words(&["traefik"]),
        ),
        SchemaKey("maintenance_page", "HTML file that clients get during maintenance.", Text("")),
        SchemaKey(
            "error_pages",
            "HTML files for the errors of the ingress, by status.",
            Pairs("^(40[0138]|413|429|50[234]|default)$"),
        ),
        SchemaKey("previews", "Options for `jaco apply --preview`.", Mapping(&PREVIEWS)),
        SchemaKey("volumes", "Copy options, by volume or relative directory.", Named(&VOLUME)),
        SchemaKey(
            "failover",
            "`failover` for all volumes that do not set their own.",
            Either(&Switch, &FAILOVER),
        ),
        SchemaKey(
            "updates",
            "`notify`, `check`, `off`, a schedule for installing newer images, or more options.",
            Either(&Interval, &UPDATES),
        ),
        SchemaKey("safety_point", "Takes a safety point when an apply changes an image.", Truth),
        SchemaKey(
            "acme",
            "`on` obtains certificates. With `off`, routes without `tls` use plain HTTP.",
            Switch,
        ),
        SchemaKey(
            "acme_email",
            "Contact address for the CA that issues the certificates of this deployment.",
            Text("^[^@\\s]{1,64}@[^@\\s.]+(\\.[^@\\s.]+)+$"),
        ),
    ],
};

static UPDATES: MappingSchema = MappingSchema {
    of: "the updates of jaco.yaml",
    required: &[],
    keys: &[
        SchemaKey("schedule", "A cron expression, `notify`, `check` or `off`.", Interval),
        SchemaKey("timezone", "Time zone of the schedule.", Text("")),
        SchemaKey("min_age", "Time for which an image must have been seen.", Text("")),
        SchemaKey("except", "Services that are left out.", Texts(NAME)),
        SchemaKey("include", "Services to update although they would be left out.", Texts(NAME)),
    ],
};

static VOLUME: MappingSchema = MappingSchema {
    of: "a volume of jaco.yaml",
    required: &[],
    keys: &[
        SchemaKey("copy", "Interval of the standing copy, such as `5m`, or `off`.", Interval),
        SchemaKey(
            "consistency",
            "Treatment of the writers during the last pass.",
            Words(&["pause", "stop", "live"]),
        ),
        SchemaKey("max_pause", "Longest pause; default `5s`.", Text("")),
        SchemaKey("before", "Command that runs before the last pass.", Either(&Command, &HOOK)),
        SchemaKey("after", "Command that runs after the last pass.", Either(&Command, &HOOK)),
        SchemaKey(
            "backup",
            "Schedule of backups, `off`, or more options.",
            Either(&Interval, &BACKUP),
        ),
        SchemaKey(
            "failover",
            "Starts the services on the standing copy when their node is lost.",
            Either(&Switch, &FAILOVER),
        ),
        SchemaKey("disposable", "Marks a cache, which starts empty on another node.", Truth),
        SchemaKey("safety_point", "`false` leaves the volume out of safety points.", Truth),
    ],
};

static BACKUP: MappingSchema = MappingSchema {
    of: "the backup of a volume",
    required: &[],
    keys: &[
        SchemaKey("schedule", "Cron expression.", Text("")),
        SchemaKey("timezone", "Time zone of the schedule. Default: UTC.", Text("")),
        SchemaKey("keep", "Number of backups to keep.", Either(&Number(1, 1000), &KEEP)),
        SchemaKey(
            "dump",
            "Command whose output is backed up instead of the files.",
            Either(&Command, &HOOK),
        ),
        SchemaKey("load", "Command that reads a dump during a restore.", Either(&Command, &HOOK)),
    ],
};

static KEEP: MappingSchema = MappingSchema {
    of: "the retention of backups",
    required: &[],
    keys: &[
        SchemaKey("last", "Number of newest backups to keep.", Number(0, 1000)),
        SchemaKey("hourly", "Number of hours whose newest backup is kept.", Number(0, 1000)),
        SchemaKey("daily", "Number of days whose newest backup is kept.", Number(0, 1000)),
        SchemaKey("weekly", "Number of weeks whose newest backup is kept.", Number(0, 1000)),
        SchemaKey("monthly", "Number of months whose newest backup is kept.", Number(0, 1000)),
        SchemaKey("yearly", "Number of years whose newest backup is kept.", Number(0, 1000)),
    ],
};

static FAILOVER: MappingSchema = MappingSchema {
    of: "the failover of a volume",
    required: &[],
    keys: &[
        SchemaKey("after", "Time for which the node must have been down; default `2m`.", Text("")),
        SchemaKey(
            "max_loss",
            "Longest period of writes that may be lost; default `15m`.",
            Text(""),
        ),
    ],
};

static HOOK: MappingSchema = MappingSchema {
    of: "a hook of a volume",
    required: &["command"],
    keys: &[
        SchemaKey("command", "A list, or a string that is split as in a shell.", Command),
        SchemaKey("service", "Service in which it runs.", Text(NAME)),
        SchemaKey("user", "User that runs it.", Text("")),
    ],
};

static SERVICE: MappingSchema = MappingSchema {
    of: "a service of jaco.yaml",
    required: &["name"],
    keys: &[
        SchemaKey("name", "A service of the compose file.", Text(NAME)),
        SchemaKey(
            "replicas",
            "Number of replicas. Overrides deploy.replicas. \
             0 stops the service and keeps its data.",
            Number(0, 10_000),
        ),
        SchemaKey(
            "watch_requests",
            "Fails an update whose replicas fail more requests than the old ones. Default: true",
            Truth,
        ),
        SchemaKey(
            "placement",
            "`spread`: evenly; `pack`: on few nodes; `hosts`: only on `hosts`; `global`: \
             one on each eligible node.",
            Words(&["spread", "pack", "hosts", "global"]),
        ),
        SchemaKey("hosts", "Names of nodes, for `placement: hosts`.", Texts(LABEL)),
        SchemaKey(
            "constraints",
            "Replaces the constraints of the compose file. Example: `node.labels.disk == ssd`.",
            Texts(
                "^\\s*node\\.(id|hostname|platform\\.os|platform\\.arch|labels\\.[^\\s=!]+)\
                 \\s*(==|!=)\\s*\\S+\\s*$",
            ),
        ),
        SchemaKey("networks", "Replaces the networks of the compose file.", Texts(NAME)),
        SchemaKey(
            "schedule",
            "Runs the service as a scheduled job: a cron expression, or a mapping.",
            Either(&Text(""), &SCHEDULE),
        ),
    ],
};

static SCHEDULE: MappingSchema = MappingSchema {
    of: "a schedule",
    required: &["cron"],
    keys: &[
        SchemaKey(
            "cron",
            "Five fields, or six with seconds first, or @hourly, @daily, … Example: `0 3 * * *`.",
            Text(""),
        ),
        SchemaKey(
            "timezone",
            "Time zone of the schedule, for example Europe/Berlin. Default: UTC.",
            Text(""),
        ),
        SchemaKey(
            "concurrency",
            "If a run is due while another runs: skip it, replace the other, or run both.",
            Words(&["forbid", "replace", "allow"]),
        ),
        SchemaKey("history", "Number of finished runs to keep.", Either(&Number(0, 100), &HISTORY)),
        SchemaKey(
            "starting_deadline",
            "How late a missed run may still start, for example 10m.",
            Text(""),
        ),
    ],
};

static HISTORY: MappingSchema = MappingSchema {
    of: "the history of a schedule",
    required: &[],
    keys: &[
        SchemaKey("succeeded", "Number of successful runs to keep.", Number(0, 100)),
        SchemaKey("failed", "Number of failed runs to keep.", Number(0, 100)),
    ],
};

static ROUTE: MappingSchema = MappingSchema {
    of: "a route",
    required: &["service", "port"],
    keys: &[
        SchemaKey(
            "domain",
            "Domain of the route. Without it, or with `*`, the route applies to all domains.",
            Text(
                "^(|\\*|(\\*\\.)?[a-zA-Z0-9_]([a-zA-Z0-9_-]*[a-zA-Z0-9_])?\
                 (\\.[a-zA-Z0-9_]([a-zA-Z0-9_-]*[a-zA-Z0-9_])?)*\\.?)$",
            ),
        ),
        SchemaKey("service", "A service of the compose file.", Text(NAME)),
        SchemaKey("port", "Port in the container.", Number(1, 65_535)),
        SchemaKey(
            "path",
            "Path prefix of whole segments: /api matches /api and /api/…, not /apix. Default: /",
            Text("^/[^?#\\\\\\s]*$"),
        ),
        SchemaKey("exact_path", "Matches only the path itself.", Truth),
        SchemaKey(
            "literal_path",
            "Compares the path character by character: /admin also matches /admin.php.",
            Truth,
        ),
        SchemaKey(
            "tls",
            "`auto`, `off`, `passthrough`, or the name of an imported certificate.",
            Certificate,
        ),
        SchemaKey(
            "http_port",
            "With `tls: passthrough`, the port for plain HTTP.",
            Number(1, 65_535),
        ),
        SchemaKey(
            "protocol",
            "Protocol of the service: HTTP/1.1, HTTPS, or HTTP/2 without TLS, such as gRPC.",
            Words(&["http", "https", "h2c", "grpc"]),
        ),
        SchemaKey(
            "strip_path",
            "Removes the path of the route before the request is forwarded.",
            Truth,
        ),
        SchemaKey(
            "redirect_to",
            "Redirects clients to this URL instead of the service.",
            Either(&Text(URL), &REDIRECT),
        ),
        SchemaKey(
            "headers",
            "Response headers by name, or changes to request and response headers.",
            Headers(&HEADERS),
        ),
        SchemaKey("timeout", "Response timeout, for example 30s, or `off`.", Interval),
        SchemaKey("max_body", "Maximum size of a request body, for example 10m.", Text("")),
        SchemaKey(
            "sticky",
            "Sends each client to the same replica, by a cookie or by its IP address.",
            Words(&["cookie", "ip"]),
        ),
        SchemaKey(
            "basic_auth",
            "HTTP basic authentication: passwords by user name.",
            Pairs("^[^:]{1,255}$"),
        ),
        SchemaKey(
            "forward_password",
            "Forwards the credentials of `basic_auth` to the service.",
            Truth,
        ),
        SchemaKey("auth", "A service that must approve each request.", Mapping(&AUTH)),
        SchemaKey(
            "allow_preflight",
            "Lets CORS preflight requests pass without authentication.",
            Truth,
        ),
        SchemaKey("cors", "Lets scripts of other sites use the route.", Mapping(&CORS)),
        SchemaKey(
            "rate_limit",
            "Rate limit per client and node, for example 10/s.",
            Either(&Text("^\\s*0*[1-9][0-9]*\\s*r?\\s*/\\s*[a-z0-9.]+\\s*$"), &RATE),
        ),
        SchemaKey("allow", "Allows only these IP addresses and CIDR ranges.", OneOrMore(BLOCK)),
        SchemaKey("deny", "Denies these IP addresses and CIDR ranges.", OneOrMore(BLOCK)),
        SchemaKey("compress", "Compresses responses for clients that support it.", Truth),
        SchemaKey(
            "check",
            "A path that the cluster requests regularly, for example /health.",
            Either(&Text("^/"), &CHECK),
        ),
    ],
};

static CHECK: MappingSchema = MappingSchema {
    of: "a check",
    required: &[],
    keys: &[
        SchemaKey("path", "Path to request. Default: the path of the route", Text("^/")),
        SchemaKey("status", "Expected status. Default: any status below 400", Number(200, 599)),
        SchemaKey("interval", "Time between two requests, for example 1m. Default: 30s", Text("")),
    ],
};

static AUTH: MappingSchema = MappingSchema {
    of: "the authentication of a route",
    required: &["service", "port", "path"],
    keys: &[
        SchemaKey("service", "A service, or `<deployment>/<service>`.", Text("")),
        SchemaKey("port", "Port in its container.", Number(1, 65_535)),
        SchemaKey("path", "Path of its endpoint.", Text("^/")),
        SchemaKey(
            "copy_headers",
            "Response headers that the application receives.",
            OneOrMore(HEADER),
        ),
        SchemaKey("except", "Path prefixes that need no authentication.", Texts("^/")),
        SchemaKey(
            "login_url",
            "URL or path of the login page. `{url}` stands for the URL of the request.",
            Text("^\\s*(/|[hH][tT][tT][pP][sS]?://)"),
        ),
    ],
};

static CORS: MappingSchema = MappingSchema {
    of: "the CORS rules of a route",
    required: &["origins"],
    keys: &[
        SchemaKey(
            "origins",
            "Sites whose scripts may use the route, for example https://app.example, or `*`.",
            OneOrMore("^(\\*|[a-zA-Z][a-zA-Z0-9+.-]*://[^\\s/?#@*]+/?)$"),
        ),
        SchemaKey("methods", "Methods besides GET, HEAD and POST, or `*`.", OneOrMore(HEADER)),
        SchemaKey("headers", "Request headers that scripts may send, or `*`.", OneOrMore(HEADER)),
        SchemaKey(
            "expose_headers",
            "Response headers that scripts may read, or `*`.",
            OneOrMore(HEADER),
        ),
        SchemaKey("credentials", "Allows requests with cookies or passwords.", Truth),
        SchemaKey("max_age", "Time for which browsers may cache a preflight response.", Text("")),
    ],
};

static PREVIEWS: MappingSchema = MappingSchema {
    of: "the options of previews",
    required: &[],
    keys: &[
        SchemaKey("domain", "Parent domain of all previews.", Text("")),
        SchemaKey("tls", "`auto`, `off`, or the name of a wildcard certificate.", Certificate),
        SchemaKey("limit", "Maximum number of previews. Default: 10", Number(0, 1000)),
    ],
};

static REDIRECT: MappingSchema = MappingSchema {
    of: "a redirect",
    required: &["url"],
    keys: &[
        SchemaKey("url", "Target URL; with `keep_path`, the base URL.", Text(URL)),
        SchemaKey(
            "permanent",
            "Redirects permanently, so that browsers may cache it. Default: false",
            Truth,
        ),
        SchemaKey(
            "keep_path",
            "Appends the request's path and query. Default: true for a URL without a path",
            Truth,
        ),
    ],
};

static HEADERS: MappingSchema = MappingSchema {
    of: "the headers of a route",
    required: &[],
    keys: &[
        SchemaKey(
            "request",
            "Changes to request headers before the service receives them.",
            Mapping(&CHANGES),
        ),
        SchemaKey(
            "response",
            "Changes to response headers before the client receives them.",
            Mapping(&CHANGES),
        ),
    ],
};

static CHANGES: MappingSchema = MappingSchema {
    of: "changes of headers",
    required: &[],
    keys: &[
        SchemaKey("set", "Headers to set, with their values.", Pairs(HEADER)),
        SchemaKey("remove", "Names of headers to remove.", OneOrMore(HEADER)),
    ],
};

static RATE: MappingSchema = MappingSchema {
    of: "a rate limit",
    required: &["requests"],
    keys: &[
        SchemaKey("requests", "Average number of requests in each period.", Number(1, 1_000_000)),
        SchemaKey("per", "Length of the period, for example 1m. Default: 1s", Text("")),
        SchemaKey(
            "burst",
            "Maximum number of requests in a burst. Default: same as `requests`",
            Number(1, 1_000_000),
        ),
    ],
};

/// Returns the JSON Schema of `jaco.yaml` as text.
#[must_use]
pub fn schema() -> String {
    let mut root = table(&JACO);
    if let Some(Value::Object(properties)) = root.get_mut("properties") {
        for (_, property) in properties.iter_mut().filter(|(key, _)| *key != "deployment") {
            allow_variables(property);
        }
    }

    let head = [
        ("$schema", "https://json-schema.org/draft/2020-12/schema"),
        ("title", "jaco.yaml"),
        ("description", "Settings for JACO that the compose file does not contain."),
    ];
    root.extend(head.map(|(key, value)| (key.to_owned(), json!(value))));
    let mut text = serde_json::to_string_pretty(&root)
        .expect("a schema has only string keys and finite numbers");
    text.push('\n');
    text
}

/// Makes every pattern and every list of words in a schema also accept a text with a variable.
fn allow_variables(schema: &mut Value) {
    match schema {
        Value::Array(items) => {
            for item in items {
                allow_variables(item);
            }
        }
        Value::Object(rules) => {
            for rule in rules.values_mut() {
                allow_variables(rule);
            }
            if let Some(Value::String(pattern)) = rules.get_mut("pattern") {
                *pattern = format!("{pattern}|{VARIABLE}");
            }
            if let Some(words) = rules.remove("enum") {
                let variable = json!({"type": "string", "pattern": VARIABLE});
                rules.insert("anyOf".to_owned(), json!([{"enum": words}, variable]));
            }
        }
        _ => {}
    }
}

/// Lists the keys in the schema, each with the name of its mapping.
#[must_use]
pub fn shaped() -> Vec<(&'static str, &'static str)> {
    let keys = |table: &'static MappingSchema| table.keys.iter().map(|key| (table.of, key.0));
    let tables = [
        &JACO, &SERVICE, &SCHEDULE, &HISTORY, &ROUTE, &REDIRECT, &HEADERS, &CHANGES, &RATE, &AUTH,
        &CORS, &PREVIEWS, &CHECK, &VOLUME, &BACKUP, &KEEP, &FAILOVER, &HOOK,
    ];
    tables.into_iter().flat_map(keys).collect()
}

fn table(table: &MappingSchema) -> Map<String, Value> {
    let mut properties = Map::new();
    for SchemaKey(name, about, shape) in table.keys {
        let mut property = written(shape);
        // A key without a value counts as absent, unless that would open a route.
        let is_guard = table.of == ROUTE.of && GUARDS.iter().any(|(guard, _)| guard == name);
        if !table.required.contains(name) && !is_guard {
            let types = property.entry("type").or_insert_with(|| json!([]));
            if let Value::Array(types) = types {
                types.push(json!("null"));
            }
            if let Some(Value::Array(words)) = property.get_mut("enum") {
                words.push(Value::Null);
            }
        }
        property.insert("description".to_owned(), json!(about));
        properties.insert((*name).to_owned(), Value::Object(property));
    }
    let parts = [
        ("type", json!("object")),
        ("additionalProperties", json!(false)),
        ("required", json!(table.required)),
        ("properties", Value::Object(properties)),
    ];
    parts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

fn written(shape: &Shape) -> Map<String, Value> {
    let value = match shape {
        Text("") => json!({"type": ["string", "number"], "minLength": 1}),
        Certificate => json!({
            "type": ["string", "boolean", "number"], "pattern": "^[a-zA-Z0-9._*-]{1,253}$",
            "examples": ["auto", "off"]
        }),
        Text(pattern) => json!({"type": ["string", "number"], "pattern": pattern}),
        Words(words) => json!({"type": ["string"], "enum": words}),
        Switch => json!({"type": ["string", "boolean"], "enum": ["on", "off", true, false]}),
        Number(low, high) => json!({
            "type": [
                "integer",
                "string"
            ], "minimum": low, "maximum": high, "pattern": "^\\s*[0-9]+\\s*$"
        }),
        Texts(pattern) => json!({
            "type": ["array"], "uniqueItems": true,
            "items": {"type": ["string", "number"], "pattern": pattern}
        }),
        Mapping(of) => {
            let mut mapping = table(of);
            mapping.insert("type".to_owned(), json!(["object"]));
            Value::Object(mapping)
        }
        // All forms of YAML 1.1. Many editors parse some of them as text.
        Truth => json!({
            "type": ["boolean", "string"],
            "enum": [
                true, false,
                "true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON", "y", "Y",
                "false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF", "n", "N"
            ]
        }),
        OneOrMore(pattern) => json!({
            "type": ["array", "string"], "uniqueItems": true, "minItems": 1, "pattern": pattern,
            "items": {"type": ["string"], "pattern": pattern}
        }),
        Pairs(pattern) => json!({
            "type": ["object"], "propertyNames": {"pattern": pattern},
            "additionalProperties": {"type": ["string", "number", "boolean"]}
        }),
        Headers(of) => {
            let mut headers = table(of);
            headers.insert(
                "additionalProperties".to_owned(),
                json!(
                    {"type": ["string", "number", "boolean"]}
                ),
            );
            headers.insert("propertyNames".to_owned(), json!({"pattern": HEADER}));
            headers.insert("type".to_owned(), json!(["object"]));
            Value::Object(headers)
        }
        Named(items) => json!({"type": ["object"], "additionalProperties": table(items)}),
        Command => json!({"type": ["string", "array"], "minLength": 1, "minItems": 1}),
        Interval => json!({"type": ["string", "boolean"], "not": {"const": true}}),
        Tables(items) => json!({"type": ["array"], "items": table(items)}),
        Either(simple, more) => {
            // The rules for mappings do not apply to simple values, so both can be in one schema.
            let mut either = written(simple);
            let mut more = table(more);
            more.remove("type");
            if let Some(Value::Array(types)) = either.get_mut("type") {
                types.push(json!("object"));
            }
            // A list of values would exclude all mappings.
            if let Some(values) = either.remove("enum") {
                either.insert("anyOf".to_owned(), json!([{"enum": values}, {"type": "object"}]));
            }
            either.extend(more);
            Value::Object(either)
        }
    };
    match value {
        Value::Object(map) => map,
        _ => Map::new(),
    }
}
