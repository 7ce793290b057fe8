//! Process settings: logging, system integration, shutdown and access to DEBUG.

use super::{Allowed, INT, Kind, Setting, inert, row};
use crate::config::DebugAccess;
use crate::config::kinds::parse_keyword;

const LEVELS: &[&str] = &["debug", "verbose", "notice", "warning", "nothing"];
const ACCESS: &[&str] = &["no", "yes", "local"];

pub(super) const TABLE: &[Setting] = &[
    integer!("databases", databases, 1, INT).startup_only(),
    inert("daemonize", "no", Allowed::Flag).read_elsewhere().startup_only(),
    inert("supervised", "no", Allowed::Keywords(&["upstart", "systemd", "auto", "no"]))
        .read_elsewhere()
        .startup_only(),
    text!("pidfile", pidfile).startup_only(),
    row(
        "loglevel",
        Kind::Custom {
            get: |config| config.log_level.to_owned(),
            set: |config, value| {
                config.log_level = parse_keyword(value, LEVELS)?;
                Ok(())
            },
        },
    ),
    text!("logfile", logfile).startup_only(),
    inert("log-format", "legacy", Allowed::Keywords(&["legacy", "logfmt", "json"])),
    inert("log-timestamp-format", "legacy", Allowed::Keywords(&["legacy", "iso8601", "milliseconds"])),
    inert("syslog-enabled", "no", Allowed::Flag).startup_only(),
    inert("syslog-facility", "local0", Allowed::Any).startup_only(),
    inert("syslog-ident", "pycluster", Allowed::Any).startup_only(),
    inert("always-show-logo", "no", Allowed::Flag).startup_only(),
    inert("hide-user-data-from-log", "yes", Allowed::Flag),
    inert("crash-log-enabled", "yes", Allowed::Flag),
    inert("crash-memcheck-enabled", "yes", Allowed::Flag),
    inert("ignore-warnings", "", Allowed::Any),
    inert("locale-collate", "", Allowed::Any),
    inert("hash-seed", "", Allowed::Any).startup_only(),
    inert("availability-zone", "", Allowed::Any).read_elsewhere(),
    inert("set-proc-title", "yes", Allowed::Flag).startup_only(),
    inert("proc-title-template", "{title} {listen-addr} {server-mode}", Allowed::Any),
    inert("disable-thp", "yes", Allowed::Flag).startup_only(),
    inert("oom-score-adj", "no", Allowed::Keywords(&["no", "yes", "relative", "absolute"])),
    inert("oom-score-adj-values", "0 200 800", Allowed::Any),
    inert("server-cpulist", "", Allowed::Any).startup_only().alias("server_cpulist"),
    inert("bio-cpulist", "", Allowed::Any).startup_only().alias("bio_cpulist"),
    inert("bgsave-cpulist", "", Allowed::Any).startup_only().alias("bgsave_cpulist"),
    inert("aof-rewrite-cpulist", "", Allowed::Any).startup_only().alias("aof_rewrite_cpulist"),
    inert("dynamic-hz", "yes", Allowed::Flag),
    flag!("import-mode", import_mode),
    inert("shutdown-timeout", "10", Allowed::Range(0, INT)).with_unit("s").read_elsewhere(),
    inert("shutdown-on-sigint", "default", Allowed::Shutdown).read_elsewhere(),
    inert("shutdown-on-sigterm", "default", Allowed::Shutdown).read_elsewhere(),
    row(
        "enable-debug-command",
        Kind::Custom {
            get: |config| match config.enable_debug_command {
                DebugAccess::Disabled => "no".to_owned(),
                DebugAccess::Enabled => "yes".to_owned(),
                DebugAccess::Local => "local".to_owned(),
            },
            set: |config, value| {
                config.enable_debug_command = match parse_keyword(value, ACCESS)? {
                    "yes" => DebugAccess::Enabled,
                    "local" => DebugAccess::Local,
                    _ => DebugAccess::Disabled,
                };
                Ok(())
            },
        },
    )
    .startup_only(),
    inert("enable-module-command", "no", Allowed::Keywords(ACCESS)).startup_only(),
    inert("enable-protected-configs", "no", Allowed::Keywords(ACCESS)).startup_only(),
    inert("use-exit-on-panic", "no", Allowed::Flag).hidden(),
];
