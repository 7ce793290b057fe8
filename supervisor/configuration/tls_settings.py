"""Redis's TLS settings, which `up` validates before starting anything."""

from collections.abc import Mapping
from pathlib import Path

from pycluster.runtime import clock
from pycluster.runtime.setting_scopes import HOST_LINK_SETTINGS, PATH_SETTINGS, PER_HOST_SETTINGS
from pycluster.supervisor.errors import InputError
lazy from pycluster.runtime.certificate_chains import read_chains
lazy from pycluster.runtime.certificates import CertificateError, TlsFiles

TLS_FILE_SETTINGS = tuple(name for name in PATH_SETTINGS if name in HOST_LINK_SETTINGS)


def with_absolute_paths(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with absolute file paths, because each node runs in its own directory."""
    names = [name for name in PATH_SETTINGS if name in PER_HOST_SETTINGS]
    return {
        **settings,
        **{name: str(Path(settings[name]).absolute()) for name in names if settings.get(name)},
    }


def check_tls(
    settings: Mapping[str, str], *, has_hosts: bool, is_new: bool, has_files: bool = True
) -> list[str]:
    """Validate the TLS settings and certificates before nodes use them. Return any warnings.

    Args:
        settings: All settings of the cluster.
        has_hosts: Whether other hosts can join the cluster.
        is_new: Whether the settings were just given. If a cluster has already run with these settings, it
            starts even with an expired certificate, because local clients can still use the cluster.
        has_files: Whether the files exist yet. False if this host is about to generate them.

    Raises:
        InputError: clients or other hosts could not connect with these settings.
    """
    if settings.get("tls-port", "0") != "0":
        raise InputError(
            "--tls-port is only for a standalone node; with --tls-cert-file, all ports of a "
            "cluster accept TLS"
        )
    given = [name for name in TLS_FILE_SETTINGS if settings.get(name)]
    maps_users = settings.get("tls-auth-clients-user", "off").lower() != "off"
    if maps_users and is_new and (not given or settings.get("tls-auth-clients") == "no"):
        raise InputError(
            "--tls-auth-clients-user requires client certificates; pass --tls-cert-file, and "
            "--tls-auth-clients yes or optional"
        )
    if not given:
        return []
    for name in ("tls-cert-file", "tls-key-file"):
        if name not in given:
            raise InputError(f"--{given[-1]} requires --{name}")
    has_ca = "tls-ca-cert-file" in given or "tls-ca-cert-dir" in given
    uses_cluster_tls = has_hosts and settings.get("tls-cluster", "yes") == "yes"
    if uses_cluster_tls and not has_ca:
        raise InputError("--tls-ca-cert-file is required, because hosts verify each other's certificates")
    if not has_ca and settings.get("tls-auth-clients", "yes") != "no":
        raise InputError(
            "--tls-ca-cert-file is required to verify client certificates; to accept clients "
            "without one, pass --tls-auth-clients no"
        )
    return _check_certificate(settings, between_hosts=uses_cluster_tls, is_new=is_new) if has_files else []


def _check_certificate(settings: Mapping[str, str], *, between_hosts: bool, is_new: bool) -> list[str]:
    try:
        files, now_s = TlsFiles.of(settings), clock.unix_ms() / 1_000
        assert files is not None, "the caller checked that a certificate is configured"
        validity = files.examine(between_hosts=between_hosts)
    except CertificateError as exc:
        raise InputError(f"cannot enable TLS: {exc}") from exc
    paths = [files.pair.cert_file, *([files.client_pair.cert_file] if between_hosts else [])]
    warning = f"the certificate {' or '.join(dict.fromkeys(paths))} {validity.warning(now_s)}"
    if is_new and validity.problem(now_s):
        raise InputError(f"cannot enable TLS: {warning}")
    leaf_warnings = [warning] if validity.warning(now_s) else []
    # An expiring CA never prevents a start, because peers may build another chain.
    return [*leaf_warnings, *_chain_warnings(files, now_s, with_leaves=False)]


def _chain_warnings(files: TlsFiles, now_s: float, *, with_leaves: bool) -> list[str]:
    """Warn of unreadable files and of expiring certificates."""
    chains = read_chains(files)
    leaves = [each for each in (chains.server, chains.client) if each and with_leaves]
    certificates = [*leaves, *chains.authorities_in_use(now_s)]
    expiring = [f"{each} {warning}" for each in certificates if (warning := each.validity.warning(now_s))]
    return [*chains.problems, *expiring]


def client_files(settings: Mapping[str, str]) -> dict[str, str] | None:
    """Return the TLS files that a local client needs, keyed by redis-cli option, or None without TLS."""
    if not settings.get("tls-cert-file"):
        return None
    files = {"cacert": settings.get("tls-ca-cert-file", "")}
    if settings.get("tls-auth-clients", "yes") == "yes":
        files |= {"cert": settings["tls-cert-file"], "key": settings["tls-key-file"]}
    return {name: path for name, path in files.items() if path}


def certificate_warnings(settings: Mapping[str, str], *, has_hosts: bool) -> list[str]:
    """Return warnings for `status` and `doctor` if the certificate expires soon or is unusable."""
    if not settings.get("tls-cert-file") or (files := TlsFiles.of(settings)) is None:
        return []
    try:
        return check_tls(settings, has_hosts=has_hosts, is_new=False)
    except InputError as exc:
        # Running processes keep the certificates that they have loaded, and those still expire.
        warnings = _chain_warnings(files, clock.unix_ms() / 1_000, with_leaves=True)
        return [str(exc), *(each for each in warnings if each not in str(exc))]
