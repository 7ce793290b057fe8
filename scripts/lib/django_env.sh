# The Python environment of `scripts/bench django`, with the cache backends and application servers that it compares.
# Set `root` to the top directory of the checkout, and `python` to its interpreter, before sourcing this file.

# Installs the environment into build/. It imports pycluster from the checkout.
ensure_django_python() {
    local home="$root/build/django-bench" site
    local packages=("django==6.1.*" "django-vcache==3.4.*" redis pylibmc gunicorn uvicorn httptools anyio attrs hiredis)
    local state="$root $("$python" --version) ${packages[*]}"
    [[ ! -r "$home/packages.stamp" || "$(<"$home/packages.stamp")" != "$state" ]] || return 0
    "$python" -m venv --clear "$home"
    "$home/bin/python" -m pip --quiet --disable-pip-version-check install "${packages[@]}"
    site="$("$home/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"
    echo "__path__ = [\"$root\", \"$root/package\"]" >"$site/pycluster.py"
    echo "$state" >"$home/packages.stamp"
}
