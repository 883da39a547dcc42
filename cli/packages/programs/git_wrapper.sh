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
    if [ -z "${login%%:*}" ]; then # Git takes no empty name from a helper.
        echo "error: the login for $server${path%%[?#]*} has no user name, so write one before the colon" >&2
        exit 1
    fi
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
    printf '[remote "skep"]\nurl = "%s"\n' "$1" >"$SKEP_GIT_FOLDER/url.$$" &&
        git -c "include.path=$SKEP_GIT_FOLDER/url.$$" ls-remote --get-url skep </dev/null
}

# Prints a setting that makes the first URL lead to the second. Git applies the longest insteadOf setting that matches.
redirect() {
    quoted=$(printf '%s\n' "$2" | sed 's/["\\]/\\&/g')
    printf '[url "%s"]\ninsteadOf = "%s"\n' "$quoted" "$1"
}

# Sets target to where $url leads, and makes the URL without the login lead there too. An insteadOf setting may match only one of the two.
target_keep() {
    target=$(rewritten "$url") || target=$url
    if [ "$target" = "$url" ]; then
        target=$server$path
    fi
    if [ "$(rewritten "$server$path")" != "$target" ]; then
        redirect "$server$path" "$target" >>"$SKEP_GIT_FOLDER/repositories" || exit
    fi
}

# Stores the login that an insteadOf setting adds to the URL, before Git passes that login to a subprocess.
added_login_store() {
    case $1 in
    *[[:space:]\"\\]*) ;;
    *://* | *@*:*)
        if has_login "$(rewritten "$1")"; then
            store
            redirect "$1" "$server$path" >>"$added" || exit
        fi
        ;;
    esac
}

# Git runs the `git` of its exec path. So this script also sees the logins that Git finds by itself, such as those of .gitmodules.
subprocesses_wrap() {
    if [ ! -e "$SKEP_GIT_FOLDER/linked" ]; then
        ln -s "$(git --exec-path)"/git-* "$SKEP_GIT_FOLDER" 2>/dev/null # Another git may be making the same links.
        : >"$SKEP_GIT_FOLDER/linked"
    fi
    if [ -e "$SKEP_GIT_FOLDER/git-remote-http" ]; then
        export GIT_EXEC_PATH="$SKEP_GIT_FOLDER"
    fi
}

# Git's transport gets the final URL, to which no insteadOf setting applies.
case $1 in
remote-http | remote-https) transport=yes ;;
*) transport= ;;
esac
shown=$SKEP_GIT_FOLDER/shown
[ "$GIT_EXEC_PATH" != "$SKEP_GIT_FOLDER" ] || shown=$shown-by-git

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
    if [ -f "$SKEP_GIT_FOLDER/alias.$login" ]; then
        read -r login <"$SKEP_GIT_FOLDER/alias.$login"
        url=${server%%:*}://$login@${server#*://}$path
    elif [ "$1" != --skep-store ]; then
        printf '%s\n' "$server${path%%[?#]*}" >>"$shown"
    fi
    store
    [ -n "$transport" ] || target_keep
done
unset SKEP_GIT_URLS
[ "$1" != --skep-store ] || exit 0
if [ -n "$SKEP_GIT_FOLDER" ] && [ -n "$GIT_CONFIG_PARAMETERS" ] && [ -z "$transport" ]; then
    # Only this command gets these settings, because they also match longer URLs, which need their own logins.
    added=$SKEP_GIT_FOLDER/added.$$
    : >"$added"
    for word; do
        added_login_store "$word"
    done
    [ ! -s "$added" ] || set -- -c "include.path=$added" "$@"
    set +f
    subprocesses_wrap
fi
exec git "$@"
