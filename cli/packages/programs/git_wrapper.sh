#!/bin/sh
# Stands in for git during a build, and moves the logins of URLs into private files in $SKEP_GIT_FOLDER: see git_logins.h.
# The argument --skep-store only stores the logins of $SKEP_GIT_URLS, which has a URL on each line.

# Sets login, server and path. A URL that needs quoting in Git's configuration does not count.
has_login() {
    case $1 in
    *[[:space:]\"\\]*) return 1 ;;
    http://*@* | https://*@*) ;;
    *) return 1 ;;
    esac
    rest=${1#*://}
    authority=${rest%%[/?#]*}
    login=${authority%@*} server=${1%%:*}://${authority##*@} path=${rest#"$authority"}
    [ "$login" != "$authority" ]
}

# A login also serves the other repositories of its server, since submodules with relative URLs inherit it.
store() {
    file=$(mktemp "$SKEP_GIT_FOLDER/login.XXXXXXXX") || exit
    case $login in
    *:*) # The empty value turns other helpers off.
        printf '%s\n' "${server%%:*}://$login@${server#*://}$path" >"$file" || exit
        first='helper ='
        ;;
    *) # A lone name is a token, or a user whose password your own helper has.
        printf '%s\n' "${server%%:*}://$login:@${server#*://}$path" >"$file" || exit
        first="username = \"$(git credential-store --file "$file" get </dev/null | sed -n 's/["\\]/\\&/g; s/^username=//p')\""
        ;;
    esac
    # Git has matched the URL. So the helper compares only the user, and ignores requests to store or erase.
    helper="!f() { grep ^username= | git credential-store --file \\\"\$SKEP_GIT_FOLDER/${file##*/}\\\" get; }; f"
    printf '[credential "%s"]\n%s\nhelper = "%s"\n' "$server$path" "$first" "$helper" >>"$SKEP_GIT_FOLDER/repositories" || exit
    printf '[credential "%s"]\nhelper = "%s"\n' "$server" "$helper" >>"$SKEP_GIT_FOLDER/servers" || exit
}

# Prints what Git's insteadOf settings make of a URL.
rewritten() {
    printf '[remote "skep"]\nurl = "%s"\n' "$1" >"$file.url" &&
        git -c "include.path=$file.url" ls-remote --get-url skep </dev/null
}

# Sets target to where $url leads, and makes the URL without the login lead there too. An insteadOf setting may match only one of the two.
# A login without a user name stays in the target, since Git takes none from a helper.
target_keep() {
    target=$(rewritten "$url") || target=$url
    if [ "$target" = "$url" ] && [ -n "${login%%:*}" ]; then
        target=$server$path
    fi
    if [ "$(rewritten "$server$path")" != "$target" ]; then
        quoted=$(printf '%s\n' "$target" | sed 's/["\\]/\\&/g')
        printf '[url "%s"]\ninsteadOf = "%s"\n' "$quoted" "$server$path" >>"$SKEP_GIT_FOLDER/repositories" || exit
    fi
}

# This command line still shows the logins, so only built-in commands run until it is replaced.
urls=
for word; do
    shift
    if [ -n "$SKEP_GIT_FOLDER" ] && [ -n "$GIT_CONFIG_PARAMETERS" ] && has_login "$word"; then
        urls="$urls$word
"
        word=$server$path
    fi
    set -- "$@" "$word"
done
if [ -n "$urls" ]; then
    export SKEP_GIT_URLS="$urls"
    exec /bin/sh "$0" "$@"
fi

set -f
IFS=:
others=
for folder in $PATH; do
    [ -e "$folder/skep-git-wrapper" ] || others=$others:$folder
done
PATH=${others#:}
IFS='
'
for url in $SKEP_GIT_URLS; do
    has_login "$url" || exit
    store
    target_keep
    if [ "$1" != --skep-store ] || [ "$target" = "$url" ]; then
        printf '%s\n' "$server${path%%[?#]*}" >>"$SKEP_GIT_FOLDER/shown"
    fi
done
unset SKEP_GIT_URLS
[ "$1" = --skep-store ] || exec git "$@"
