#!/usr/bin/env bash
# What skep's completion offers in a shell.
#   completion.sh SKEP bash|zsh|fish
set -euo pipefail
skep=$1 shell=$2

# Prints the offers for a command line, a word an argument, whose last one is being typed.
offers_for() {
    # shellcheck disable=SC2016
    case $shell in
    bash)
        bash -c 'source "$0"
            COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
            _skep
            printf "%s\n" "${COMPREPLY[@]}"' "$script" "$@"
        ;;
    zsh) # The functions of the completion system are stand-ins that print what they are given.
        zsh -fc 'compdef() { : }
            compadd() { print -l -- "$@" }
            _describe() { print -l -- ${${(P)2}%%:*} }
            source "$0"
            words=("$@") CURRENT=$#
            _skep' "$script" "$@"
        ;;
    fish) fish -Nc 'source $argv[1]; complete -C "$argv[2..]"' "$script" "$@" | cut -f1 ;;
    esac
}

home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT
export HOME=$home
script=$home/script
"$skep" completion "$shell" >"$script"
mkdir "$home/empty"
cd "$home/empty" # so that no file is offered

wrong=0
check() { # has|lacks WORD LINE...
    local want=$1 word=$2 found=lacks offers
    shift 2
    offers=$(offers_for "$@")
    ! grep -qxFe "$word" <<<"$offers" || found=has
    if [ $found != "$want" ]; then
        printf '%s: "%s" %s %s: %s\n' "$shell" "$*" "$found" "$word" "${offers//$'\n'/ }"
        wrong=1
    fi
}
check has deploy skep de
check lacks list skep ''
check has drain skep node ''
check lacks deploy skep node ''
check has list skep -o json node l # a value is no verb
check has --reason skep node cordon --
check lacks --reason skep node list --
check has --timeout skep call thumb --t
check has json skep ps -o ''
check has stop skep dev --data /nowhere s
check has revoke skep token ''
check has end skep token '' # an alias
check has --may skep role put r --
check has --sort skep alerts --
exit $wrong
