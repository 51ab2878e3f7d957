"""The completion scripts for bash, zsh and fish. They know no command: typer completes the typed line.

A script runs `leader` without arguments, so that it cannot start anything, and passes the line in a variable.
`print_completions` in `cli/app.py` answers. If it offers nothing, the shell completes file names. After `--`,
the shell completes the wrapped command.

Typer's own scripts cannot do the latter. They also show errors, and the one for zsh evaluates the answer.
"""

BASH = r"""# bash completion for leader

_leader() {
    local line=${COMP_LINE:0:COMP_POINT} at
    for ((at = 2; at < COMP_CWORD; at++)); do
        [ "${COMP_WORDS[at]}" = -- ] || continue
        if declare -F _command_offset >/dev/null; then
            _command_offset "$((at + 1))"
        elif [ "$COMP_CWORD" -eq "$((at + 1))" ]; then
            mapfile -t COMPREPLY < <(compgen -c -- "$2")
        fi
        return
    done
    mapfile -t COMPREPLY < <(_TYPER_COMPLETE_ARGS=$line "$1" 2>/dev/null | cut -f1)
    # Bash replaces only $2, which is the part after the = in --election=default.
    local word=${line##* }
    COMPREPLY=("${COMPREPLY[@]#"${word%"$2"}"}")
}

complete -o default -F _leader leader
complete -W -c leader-once
"""
ZSH = r"""#compdef leader leader-once

local at=${words[(i)--]} line="${words[1,CURRENT-1]} $PREFIX"
if [[ $service = leader-once ]]; then
    _arguments '-c[a line of a crontab]:line:_cmdstring'
elif (( at < CURRENT )); then
    shift $at words
    (( CURRENT -= at ))
    _normal
else
    local -a offers=(${(f)"$(_TYPER_COMPLETE_ARGS=$line $words[1] 2>/dev/null)"})
    offers=("${(@)${(@)offers//:/\\:}/$'\t'/:}")  # _describe takes VALUE:HELP
    compset -P '-*='
    _describe leader offers || _files
fi
"""
FISH = r"""# fish completion for leader

function __leader_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    if set -l at (contains -i -- -- $words)
        set -e words[1..$at]
        complete -C (string join ' ' -- (string escape -- $words) "$word")
        return
    end
    set -l line (string join ' ' -- (string escape -- $words) "$word")
    set -l offers (env _TYPER_COMPLETE_ARGS="$line" $words[1] 2>/dev/null)
    if set -q offers[1]
        set -l option (string match -r -- '^-[^=]*=' "$word")
        printf '%s\n' "$option"$offers
    else
        complete -C "__leader_files $word"  # fish offers files for a command that it does not know
    end
end

complete -c leader -f -a '(__leader_complete)'
complete -c leader-once -x -s c -d 'a line of a crontab'
"""
SCRIPTS = {"leader.bash": BASH, "_leader": ZSH, "leader.fish": FISH}
"""By the file name that each shell expects."""
