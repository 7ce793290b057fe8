//! Process settings: logging, system integration, shutdown and access to DEBUG.

use super::{AllowedValues, INT_MAX, Kind, Scope, Setting, Tag, noop_setting, row};
use crate::DebugAccess;
use crate::kinds::parse_keyword;

const LOG_LEVELS: &[&str] = &["debug", "verbose", "notice", "warning", "nothing"];
const DEBUG_ACCESS_VALUES: &[&str] = &["no", "yes", "local"];

pub(super) const TABLE: &[Setting] = &[
    integer!("databases", databases, 1, INT_MAX).startup_only(),
    noop_setting("daemonize", "no", AllowedValues::Flag).read_elsewhere().startup_only(),
    noop_setting("supervised", "no", AllowedValues::Keywords(&["upstart", "systemd", "auto", "no"]))
        .read_elsewhere()
        .startup_only(),
    text!("pidfile", pidfile).startup_only().scope(Scope::Node).tags(&[Tag::Path, Tag::Unique]),
    row(
        "loglevel",
        Kind::Custom {
            get: |config| config.log_level.to_owned(),
            set: |config, value| {
                config.log_level = parse_keyword(value, LOG_LEVELS)?;
                Ok(())
            },
        },
    ),
    text!("logfile", logfile).startup_only().scope(Scope::Node).tags(&[Tag::Path, Tag::Unique]),
    noop_setting("log-format", "legacy", AllowedValues::Keywords(&["legacy", "logfmt", "json"])),
    noop_setting(
        "log-timestamp-format",
        "legacy",
        AllowedValues::Keywords(&["legacy", "iso8601", "milliseconds"]),
    ),
    noop_setting("syslog-enabled", "no", AllowedValues::Flag).startup_only(),
    noop_setting("syslog-facility", "local0", AllowedValues::Any).startup_only(),
    noop_setting("syslog-ident", "pycluster", AllowedValues::Any).startup_only(),
    noop_setting("always-show-logo", "no", AllowedValues::Flag).startup_only(),
    noop_setting("hide-user-data-from-log", "yes", AllowedValues::Flag),
    noop_setting("crash-log-enabled", "yes", AllowedValues::Flag),
    noop_setting("crash-memcheck-enabled", "yes", AllowedValues::Flag),
    noop_setting("ignore-warnings", "", AllowedValues::Any),
    noop_setting("locale-collate", "", AllowedValues::Any),
    noop_setting("hash-seed", "", AllowedValues::Any).startup_only(),
    noop_setting("availability-zone", "", AllowedValues::Any).read_elsewhere().scope(Scope::Host),
    noop_setting("set-proc-title", "yes", AllowedValues::Flag).startup_only(),
    noop_setting("proc-title-template", "{title} {listen-addr} {server-mode}", AllowedValues::Any),
    noop_setting("disable-thp", "yes", AllowedValues::Flag).startup_only(),
    noop_setting("oom-score-adj", "no", AllowedValues::Keywords(&["no", "yes", "relative", "absolute"])),
    noop_setting("oom-score-adj-values", "0 200 800", AllowedValues::Any).tags(&[Tag::MultiValue]),
    noop_setting("server-cpulist", "", AllowedValues::Any).startup_only().alias("server_cpulist"),
    noop_setting("bio-cpulist", "", AllowedValues::Any).startup_only().alias("bio_cpulist"),
    noop_setting("bgsave-cpulist", "", AllowedValues::Any).startup_only().alias("bgsave_cpulist"),
    noop_setting("aof-rewrite-cpulist", "", AllowedValues::Any).startup_only().alias("aof_rewrite_cpulist"),
    noop_setting("dynamic-hz", "yes", AllowedValues::Flag),
    flag!("import-mode", import_mode),
    noop_setting("shutdown-timeout", "10", AllowedValues::Range(0, INT_MAX)).with_unit("s").read_elsewhere(),
    noop_setting("shutdown-on-sigint", "default", AllowedValues::Shutdown)
        .read_elsewhere()
        .tags(&[Tag::MultiValue]),
    noop_setting("shutdown-on-sigterm", "default", AllowedValues::Shutdown)
        .read_elsewhere()
        .tags(&[Tag::MultiValue]),
    row(
        "enable-debug-command",
        Kind::Custom {
            get: |config| match config.enable_debug_command {
                DebugAccess::Disabled => "no".to_owned(),
                DebugAccess::Enabled => "yes".to_owned(),
                DebugAccess::Local => "local".to_owned(),
            },
            set: |config, value| {
                config.enable_debug_command = match parse_keyword(value, DEBUG_ACCESS_VALUES)? {
                    "yes" => DebugAccess::Enabled,
                    "local" => DebugAccess::Local,
                    _ => DebugAccess::Disabled,
                };
                Ok(())
            },
        },
    )
    .startup_only(),
    noop_setting("enable-module-command", "no", AllowedValues::Keywords(DEBUG_ACCESS_VALUES)).startup_only(),
    noop_setting("enable-protected-configs", "no", AllowedValues::Keywords(DEBUG_ACCESS_VALUES))
        .startup_only(),
    noop_setting("use-exit-on-panic", "no", AllowedValues::Flag).hidden(),
];
