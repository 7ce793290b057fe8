# Virtual environments for tools that do not need the engine. Source build.sh before this file.

# Creates a virtual environment at $1, or replaces one that has another version of Python.
ensure_tool_venv() {
    check_python
    [[ "$("$1/bin/python" --version 2>/dev/null)" == "$("$base_python" --version)" ]] || "$base_python" -m venv --clear "$1"
}
