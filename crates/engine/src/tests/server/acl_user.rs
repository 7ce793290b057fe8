//! Tests of `acl::user` on a running node.

use pycluster_commands::registry;
use pycluster_resp::{Arg, Args};
use pycluster_server::acl::{Denial, Request, RuleContext, User};

fn user(rules: &str) -> User {
    let mut user = User::new(b"ada", false);
    apply_rules(&mut user, rules).unwrap();
    user
}

fn context() -> RuleContext {
    RuleContext { commands: registry(), all_channels: false }
}

/// Applies rules separated by `;`.
fn apply_rules(user: &mut User, rules: &str) -> Result<(), String> {
    let apply = |rule: &str| user.apply(rule.trim().as_bytes(), context());
    rules.split(';').try_for_each(apply).map_err(|error| error.to_string())
}

fn check(user: &User, command: &str) -> Result<(), Denial> {
    let args: Vec<Arg> = command.split(' ').map(|word| Arg::from(word.as_bytes().to_vec())).collect();
    let args = Args::from_owned(&args);
    let entry = registry().find(args.get(0)).unwrap();
    let entry = registry().find_subcommand(entry, args.get(1)).unwrap_or(entry);
    user.check(&Request::new(entry, args, 0, 16))
}

fn rules(user: &User) -> String {
    String::from_utf8(user.rules()).unwrap()
}

#[test]
fn new_user_is_disabled_and_has_no_permissions() {
    let user = User::new(b"ada", false);
    assert_eq!(rules(&user), "off resetchannels -@all");
    assert_eq!(check(&user, "GET a"), Err(Denial::Command));
    assert_eq!(check(&user, "AUTH a"), Ok(()));
    assert!(!user.accepts_password(b""));
    assert_eq!(rules(&User::new(b"ada", true)), "off &* -@all");
}

#[test]
fn later_rules_override_and_remove_earlier_ones() {
    let user =
        user("+@read; -get; +config|get; +GET; -config; +config|set; +@all; -@write; -set; +@write; +select");
    assert_eq!(rules(&user), "off resetchannels +@all -set +@write +select");
    assert_eq!(check(&user, "CONFIG GET x"), Ok(()));
    assert!(!user.is_unrestricted());
}

#[test]
fn commands_are_allowed_by_category_name_subcommand_and_first_argument() {
    let user = user("+@hash; -hget; +config|get; +select|0; allkeys");
    for allowed in ["HSET a b c", "CONFIG GET x", "SELECT 0"] {
        assert_eq!(check(&user, allowed), Ok(()), "{allowed}");
    }
    for refused in ["HGET a b", "CONFIG SET x y", "SELECT 1", "GET a"] {
        assert_eq!(check(&user, refused), Err(Denial::Command), "{refused}");
    }
    assert_eq!(rules(&user), "off ~* resetchannels -@all +@hash -hget +config|get +select|0");
}

#[test]
fn first_argument_rule_cannot_inject_text_into_the_acl_file() {
    let mut node = pycluster_commands::testing::Node::standalone();
    for rule in [&b"+select|0\nuser evil on nopass +@all"[..], b"+select|0 +@all", b"(\"+select|0 +@all\")"] {
        let reply = node.run_binary(&[b"ACL", b"SETUSER", b"app", rule]);
        assert!(reply.ends_with(b"Syntax error\r\n"), "{}", reply.escape_ascii());
    }
}

#[test]
fn key_patterns_grant_read_and_write_separately() {
    let user = user("+@all; %R~r*; %W~w*; ~b*");
    for allowed in ["GET r1", "SET w1 x", "GET b", "COPY r1 w1", "MGET r1 b1", "MSET w1 x b1 x", "PING"] {
        assert_eq!(check(&user, allowed), Ok(()), "{allowed}");
    }
    assert_eq!(check(&user, "GET w1"), Err(Denial::Key(1)));
    assert_eq!(check(&user, "COPY r1 r2"), Err(Denial::Key(2)));
    assert_eq!(check(&user, "MSET w1 x r1 x"), Err(Denial::Key(3)));
    // The GET option reads the old value.
    assert_eq!(check(&user, "SET w1 x GET"), Err(Denial::Key(1)));
}

#[test]
fn channel_rules_match_channels_by_glob_and_patterns_literally() {
    let user = user("+@all; &a*");
    assert_eq!(check(&user, "PUBLISH ab x"), Ok(()));
    assert_eq!(check(&user, "SUBSCRIBE ab b"), Err(Denial::Channel(2)));
    assert_eq!(check(&user, "PSUBSCRIBE a*"), Ok(()));
    assert_eq!(check(&user, "PSUBSCRIBE ab*"), Err(Denial::Channel(1)));
    assert_eq!(check(&user, "UNSUBSCRIBE b"), Ok(()));
}

#[test]
fn database_rules_apply_to_arguments_and_the_selected_database() {
    let user = user("+@all; ~*; db=0,1");
    for allowed in ["GET a", "SELECT 1", "MOVE a 1", "COPY a b DB 1", "SELECT 99", "FLUSHDB"] {
        assert_eq!(check(&user, allowed), Ok(()), "{allowed}");
    }
    assert_eq!(check(&user, "SELECT 2"), Err(Denial::Database(1)));
    assert_eq!(check(&user, "SWAPDB 0 2"), Err(Denial::Database(2)));
    assert_eq!(check(&user, "COPY a b REPLACE DB 3"), Err(Denial::Database(5)));
    assert_eq!(check(&user, "FLUSHALL"), Err(Denial::Database(0)));
}

#[test]
fn single_selector_must_allow_the_entire_request() {
    let user = user("+get; ~a*; (+set ~b*); (+@read ~c*)");
    for allowed in ["GET a", "SET b x", "GET c", "MGET c c1"] {
        assert_eq!(check(&user, allowed), Ok(()), "{allowed}");
    }
    assert_eq!(check(&user, "SET a x"), Err(Denial::Key(1)));
    assert_eq!(check(&user, "DEL a"), Err(Denial::Command));
    assert_eq!(
        rules(&user),
        "off ~a* resetchannels -@all +get (~b* resetchannels -@all +set) (~c* resetchannels -@all +@read)"
    );
}

#[test]
fn user_is_unrestricted_only_if_everything_is_allowed() {
    let mut user = User::unrestricted(b"ada");
    for (rule, is_unrestricted) in [
        ("-get", false),
        ("+get", true),
        ("resetkeys", false),
        ("(+@all ~* &*)", true),
        ("clearselectors", false),
        ("allkeys", true),
        ("resetdbs", false),
        ("alldbs", true),
        ("resetchannels", false),
    ] {
        apply_rules(&mut user, rule).unwrap();
        assert_eq!(user.is_unrestricted(), is_unrestricted, "{rule}");
    }
}

#[test]
fn passwords_can_be_added_removed_and_reset() {
    let mut user = user("on; >one; >two; >one");
    assert_eq!(user.password_hashes().len(), 2);
    assert!(
        user.accepts_password(b"one") && user.accepts_password(b"two") && !user.accepts_password(b"three")
    );
    apply_rules(&mut user, "<one").unwrap();
    assert!(!user.accepts_password(b"one"));
    assert!(apply_rules(&mut user, "<one").unwrap_err().starts_with("The password you are trying to remove"));
    apply_rules(&mut user, "nopass").unwrap();
    assert!(user.accepts_password(b"anything") && user.password_hashes().len() == 0);
    apply_rules(&mut user, "off").unwrap();
    assert!(!user.accepts_password(b"anything"));
    apply_rules(&mut user, "on; resetpass").unwrap();
    assert!(!user.accepts_password(b"anything"));
}

#[test]
fn reset_restores_the_defaults_of_a_new_user() {
    let mut user = user("on; nopass; ~a; &b; +@all; db=3; (+get)");
    apply_rules(&mut user, "reset").unwrap();
    assert_eq!(user, User::new(b"ada", false));
}

#[test]
fn loss_of_channel_permissions_is_detected() {
    let before = user("&a; &b; (&c)");
    for (after, covers_all) in
        [("&a; &b; &c; &d", true), ("(&a &c &b)", true), ("&a; &b", false), ("&*", true)]
    {
        assert_eq!(user(after).covers_channels_of(&before), covers_all, "{after}");
    }
    assert!(!user("&a").covers_channels_of(&user("&*")));
}
