# A Python environment with the latest Django and its cache backends, which need a newer Python than the project does.
# Set `root` to the top directory of the checkout before sourcing this file.
source "$root/scripts/lib/conda_forge.sh"

django_python="$root/build/python-3.14/bin/python"

# Installs the environment into build/. It imports pycluster from the checkout, whose extension modules use the stable ABI.
ensure_django_python() {
    local stamp="$root/build/python-3.14/packages.stamp" site
    local packages=("django==6.1.*" "django-vcache==3.2.*" redis pylibmc gunicorn uvicorn httptools anyio attrs hiredis)
    ensure_from_conda_forge python-3.14 python python=3.14 pip
    [[ -x "$django_python" ]] || return 1
    [[ ! -r "$stamp" || "$(<"$stamp")" != "$root ${packages[*]}" ]] || return 0
    "$django_python" -m pip --quiet --disable-pip-version-check install --root-user-action ignore "${packages[@]}"
    site="$("$django_python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"
    echo "__path__ = [\"$root\", \"$root/package\"]" >"$site/pycluster.py"
    echo "$root ${packages[*]}" >"$stamp"
}
