//! Tests of `acl::file` on a running node.

use pycluster_commands::registry;
use pycluster_server::acl::file::ERROR_TEXT_BYTES_MAX;
use pycluster_server::acl::{RuleContext, Users, format_user};

fn context() -> RuleContext {
    RuleContext { commands: registry(), all_channels: false }
}

fn parse_and_format(text: &str) -> Result<Vec<String>, String> {
    let lines = |users: Users| {
        users.iter().map(|user| String::from_utf8(format_user(user)).unwrap()).collect::<Vec<_>>()
    };
    Users::parse(text.as_bytes(), "f", context())
        .map(lines)
        .map_err(|error| String::from_utf8(error).unwrap())
}

#[test]
fn acl_file_parsing_ignores_bom_line_endings_and_blank_lines() {
    let clean = "user ada on nopass ~a* resetchannels -@all +get (~b resetchannels -@all +set)\n\
                     user default off ~* &* +@all\n";
    let users = Users::parse(clean.as_bytes(), "f", context()).unwrap();
    assert_eq!(String::from_utf8(users.to_text()).unwrap(), clean);
    for changed in [
        format!("\u{FEFF}{clean}"),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "  \n\n\t\r\n"),
        clean.trim_end().to_owned(),
    ] {
        assert_eq!(parse_and_format(&changed), parse_and_format(clean), "{changed:?}");
    }
}

#[test]
fn config_user_lines_are_parsed_until_the_first_error() {
    let read =
        |lines: &str| Users::from_settings(lines.as_bytes(), context()).map(|users| users.iter().len());
    assert_eq!(read("ada on \">a b\"\nbob on (+get ~a)\n"), Ok(3));
    assert_eq!(read("default on \">a b\" ~* +@all"), Ok(1));
    for (lines, reason) in [
        ("ada foo", "Error in user declaration 'ada': Syntax error"),
        ("ada on\nada off", "Duplicate user found. A user can only be defined once in config files"),
        ("ada (+get", "Unmatched parenthesis in acl selector"),
        ("ada +foo", "Unknown command or category name in ACL: '+foo'"),
        ("\"a b\" on", "Spaces not allowed in ACL usernames"),
        ("ada \"on", "Unbalanced quotes in configuration line"),
    ] {
        assert!(read(lines).unwrap_err().ends_with(reason), "{lines}");
    }
}

#[test]
fn default_user_is_unrestricted_if_the_file_omits_it() {
    assert_eq!(parse_and_format(""), Ok(vec!["user default on nopass ~* &* +@all".to_owned()]));
}

#[test]
fn rules_for_unsupported_commands_are_ignored() {
    let text =
        "user ada on nopass ~* +@all -arset -ARGET -script|debug -@array (+get -arset ~b) (+ts.add) -debug";
    let kept = "user ada on nopass ~* +@all (+get  ~b) () -debug";
    assert_eq!(parse_and_format(text).unwrap(), parse_and_format(kept).unwrap());
    let rules = ["+ts.add", "-@array", "-arget", "-arset", "-script|debug"];
    let in_file = Users::parse(text.as_bytes(), "f", context()).unwrap();
    assert!(in_file.ignored_rules().iter().eq(rules));
    let lines = b"ada on \">a -arset\" +@all -arset \"(+get -arset ~b)\"";
    let in_settings = Users::from_settings(lines, context()).unwrap();
    assert!(in_settings.ignored_rules().iter().eq(["-arset"]));
    assert!(in_settings.authenticate(b"ada", b"a -arset").is_some());
    let error = Users::default().build_user(b"ada", &[b"-arset"], context()).unwrap_err();
    assert!(error.ends_with(b"Unknown command or category name in ACL"));
}

#[test]
fn errors_include_line_numbers_but_not_passwords() {
    let end = "WARNING: ACL errors detected, no change to the previously active ACL rules was performed";
    for (text, expected) in [
        ("user", "f:1 should start with user keyword followed by the username. "),
        ("\nuser a\tb on", "'f:2: username 'a\tb' contains invalid characters. "),
        ("user a on\nuser a on", "WARNING: Duplicate user 'a' found on line 2. "),
        ("user a (+get", "f:1: Unmatched parenthesis in selector definition. "),
        ("user a secret also", "f:1: Syntax error. "),
        (
            "user a #secret +foo",
            "f:1: The password hash must be exactly 64 characters and contain only lowercase \
                                     hexadecimal characters. f:1: Error in applying operation '+foo': Unknown command \
                                     or category name in ACL. ",
        ),
        ("user a \"on\"", "f:1: Syntax error (rules must not be quoted). "),
        ("user a \u{201C}on\u{201D}", "f:1: Syntax error (rules must not be quoted). "),
    ] {
        assert_eq!(parse_and_format(text), Err(format!("{expected}{end}")), "{text}");
    }
    assert!(parse_and_format(&"x\n".repeat(100_000)).unwrap_err().len() < 2 * ERROR_TEXT_BYTES_MAX);
}

#[test]
fn rules_for_commands_of_registered_extension_types_are_kept() {
    let users = parse_and_format("user ada on nopass ~* +@all -example.get -example.nosuch").unwrap();
    assert!(users[0].ends_with("+@all -example.get"), "{users:?}");
}
