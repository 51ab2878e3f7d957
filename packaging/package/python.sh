# Functions that connect the package to one of the machine's Pythons. The build copies them into the scripts.
# The package's bin/python points to the link `interpreter`, which is created here, as is all bytecode.
# shellcheck shell=sh

PREFIX=/usr/lib/leader
GUARD_START_S=2

# Print the names of the Pythons for which the package has libraries, oldest first.
supported_pythons() {
    for file in "$PREFIX"/lib/python3.*/site-packages/leader.pth; do
        basename "${file%/site-packages/*}"
    done
}

# Succeed if the Python $1 is installed with its standard library, most of which python3.N-minimal lacks.
is_complete_python() {
    "/usr/bin/$1" -I -S -c 'import asyncio, compileall, tomllib' 2>/dev/null
}

# Print the name of the Python to use.
#
# A distribution upgrade removes python3.N long before the trigger can choose another. But the name python3
# stays valid throughout, so prefer it if it is a supported version.
choose_python() {
    if supported_pythons | grep -qxF "$(readlink /usr/bin/python3)" && is_complete_python python3; then
        echo python3
        return 0
    fi
    for python in $(supported_pythons); do
        if is_complete_python "$python"; then
            echo "$python"
            return 0
        fi
    done
    echo "leader: no supported Python is installed, so no guarded job can run; install one of: $(supported_pythons | xargs)" >&2
    return 1
}

# Link a Python and compile for it. An unprivileged guard cannot write bytecode, and would compile at every call.
prepare_python() {
    python=$(choose_python) || return 1
    ln -sfn "/usr/bin/$python" "$PREFIX/interpreter" || return 1
    tag=$("$PREFIX/interpreter" -I -S -c 'import sys; print(sys.implementation.cache_tag)')
    find "$PREFIX/dist-packages" -name '*.pyc' ! -name "*.$tag.pyc" -delete
    (umask 022 && "$PREFIX/bin/python" -I -m compileall -q "$PREFIX/dist-packages")
}

# Succeed if the installed programs are those of version 0.5 or older, which name their Python directly.
has_fixed_python() {
    [ -L "$PREFIX/bin/python" ] && [ "$(readlink "$PREFIX/bin/python")" != ../interpreter ]
}

# Before an upgrade from such a version: create the link, which guards need as soon as the files are unpacked.
keep_fixed_python() {
    ! has_fixed_python || ln -sfn "$(readlink -f "$PREFIX/bin/python")" "$PREFIX/interpreter"
}

# Let the guards that have just started import their modules, before those files are deleted.
wait_for_starting_guards() {
    sleep "$GUARD_START_S"
}

# After another version was unpacked: delete what the package manager does not know of.
remove_generated_files() {
    if has_fixed_python; then
        # From now on, guards import that version's libraries. rpm would warn if these files were missing.
        find "$PREFIX/lib" -maxdepth 3 -name leader.pth -exec truncate -s 0 {} +
        rm -f "$PREFIX/interpreter"
        wait_for_starting_guards
    fi
    find "$PREFIX/dist-packages" -name __pycache__ -prune -exec rm -rf {} + 2>/dev/null || true
}
