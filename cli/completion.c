/* skep completion: prints what a shell completes skep's words by. All three scripts look at the
 * words before the cursor, without options and their values: the first two name the verb. */
#include "cli/syntax.h"

#include "common/check.h"

#include <stdcountof.h>
#include <string.h>

enum { VALUED_BYTES_MAX = 4096 };

/* Options whose value is a file or a folder, which shells complete by themselves. */
static bool takes_path(const struct verb_option *o)
{
    return o->arg != nullptr &&
           (strstr(o->arg, "FILE") != nullptr || strstr(o->arg, "DIR") != nullptr);
}

static bool is_first_of_noun(const struct verb_row *v)
{
    return v == syntax_first(v->noun);
}

/* What a noun is, for shells that show it: of the verb it is, or the verbs that it has. */
static void noun_help(const struct syntax *s, const char *noun, char out[160])
{
    const struct verb_row *alone = syntax_find(noun, nullptr);
    size_t used =
        (size_t)snprintf(out, 160, "%s", alone == nullptr ? "" : syntax_resolve(alone)->summary);
    for (size_t i = 0; i < s->verbs_count && alone == nullptr && used < 160; i++) {
        if (strcmp(s->verbs[i].noun, noun) == 0) {
            used += (size_t)snprintf(out + used, 160 - used, "%s%s", used == 0 ? "" : ", ",
                                     s->verbs[i].verb);
        }
    }
}

/* "--context|--data|-d": options that the next word belongs to, each named once. */
static void put_valued(const struct syntax *s, bool paths_only)
{
    char list[VALUED_BYTES_MAX] = "|", name[OPTION_LABEL_BYTES];
    size_t used = 1;
    const struct verb_option *o;
    for (size_t i = 0; i < s->verbs_count; i++) {
        for (size_t k = 0; (o = syntax_option(&s->verbs[i], k)) != nullptr; k++) {
            (void)snprintf(name, sizeof name, "|--%s|", o->name);
            if (o->arg == nullptr || (paths_only && !takes_path(o)) ||
                strstr(list, name) != nullptr) {
                continue;
            }
            const char letter[] = {'-', syntax_letter(o), '|', '\0'};
            used += (size_t)snprintf(list + used, sizeof list - used, "%s%s", name + 1,
                                     letter[1] == '\0' ? "" : letter);
            CHECK(used < sizeof list);
        }
    }
    (void)printf("%.*s", (int)used - 2, list + 1);
}

/* ---- bash and zsh ---- */

/* The words at a place, as "word" for bash and "'word:help'" for zsh. */
static void put_word(bool zsh, const char *prefix, const char *word, const char *help)
{
    if (!zsh) {
        (void)printf(" %s%s", prefix, word);
        return;
    }
    (void)printf(" '%s%s:", prefix, word);
    for (; *help != '\0'; help++) {
        (void)fputs(*help == '\'' ? "'\\''" : (char[]){*help, '\0'}, stdout);
    }
    (void)putchar('\'');
}

static void put_nouns(const struct syntax *s, bool zsh)
{
    (void)fputs("    ' ') choices=(", stdout);
    for (size_t i = 0; i < s->verbs_count; i++) {
        if (is_first_of_noun(&s->verbs[i])) {
            char help[160];
            noun_help(s, s->verbs[i].noun, help);
            put_word(zsh, "", s->verbs[i].noun, help);
        }
    }
    (void)puts(" ) ;;");
}

static void put_options(const struct verb_row *v, bool zsh)
{
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(syntax_resolve(v), i)) != nullptr; i++) {
        put_word(zsh, "--", o->name, o->help);
    }
    put_word(zsh, "--", "help", "Show this help");
}

/* Verbs of two words first: their patterns are narrower. */
static void put_cases(const struct syntax *s, bool zsh)
{
    for (size_t i = 0; i < s->verbs_count; i++) {
        if (s->verbs[i].verb != nullptr) {
            (void)printf("    '%s %s') choices=(", s->verbs[i].noun, s->verbs[i].verb);
            put_options(&s->verbs[i], zsh);
            (void)puts(" ) ;;");
        }
    }
    for (size_t i = 0; i < s->verbs_count; i++) {
        const char *noun = s->verbs[i].noun;
        if (!is_first_of_noun(&s->verbs[i])) {
            continue;
        }
        (void)printf("    '%s '*) choices=(", noun);
        for (size_t k = i; k < s->verbs_count; k++) {
            if (strcmp(s->verbs[k].noun, noun) == 0 && s->verbs[k].verb != nullptr) {
                put_word(zsh, "", s->verbs[k].verb, syntax_resolve(&s->verbs[k])->summary);
            }
        }
        const struct verb_row *alone = syntax_find(noun, nullptr);
        if (alone != nullptr) {
            put_options(alone, zsh);
        }
        (void)puts(" ) ;;");
    }
}

static void put_posix(const struct syntax *s, bool zsh)
{
    (void)puts(zsh ? "#compdef skep\n"
                     "# Completion of skep for zsh: a file _skep on $fpath, or source <(skep "
                     "completion zsh)."
                   : "# Completion of skep for bash: source <(skep completion bash)");
    (void)printf("_skep() {\n"
                 "    local noun='' verb='' last='' i word\n"
                 "    local -a choices\n"
                 "    for ((i = %s; i < %s; i++)); do\n"
                 "        word=${%s[i]}\n"
                 "        if [[ -n $last ]]; then last=''; continue; fi\n"
                 "        case $word in\n"
                 "        ",
                 zsh ? "2" : "1", zsh ? "CURRENT" : "COMP_CWORD", zsh ? "words" : "COMP_WORDS");
    put_valued(s, false);
    (void)puts(") last=$word ;;\n"
               "        -*) ;;\n"
               "        *) if [[ -z $noun ]]; then noun=$word; elif [[ -z $verb ]]; then "
               "verb=$word; fi ;;\n"
               "        esac\n"
               "    done");
    (void)fputs("    case $last in\n"
                "    '') ;;\n"
                "    -o|--output) ",
                stdout);
    (void)puts(zsh ? "compadd table json; return ;;"
                   : "COMPREPLY=($(compgen -W 'table json' -- \"${COMP_WORDS[COMP_CWORD]}\")); "
                     "return ;;");
    (void)fputs("    ", stdout);
    put_valued(s, true);
    (void)puts(zsh ? ") _files; return ;;" : ") return ;; # bash completes files by itself");
    (void)puts("    *) return ;;\n"
               "    esac\n"
               "    case \"$noun $verb\" in");
    put_nouns(s, zsh);
    put_cases(s, zsh);
    (void)puts("    esac");
}

static void put_bash(const struct syntax *s)
{
    put_posix(s, false);
    (void)puts("    COMPREPLY=($(compgen -W \"${choices[*]}\" -- \"${COMP_WORDS[COMP_CWORD]}\"))\n"
               "}\n"
               "complete -o default -F _skep skep");
}

static void put_zsh(const struct syntax *s)
{
    put_posix(s, true);
    (void)puts("    _describe skep choices || _files\n"
               "}\n"
               "if [[ ${funcstack[1]-} = _skep ]]; then _skep \"$@\"; else compdef _skep skep; fi");
}

/* ---- fish ---- */

static void put_quoted(const char *text)
{
    (void)putchar('\'');
    for (; *text != '\0'; text++) {
        (void)fputs(*text == '\'' || *text == '\\' ? "\\" : "", stdout);
        (void)putchar(*text);
    }
    (void)putchar('\'');
}

static void put_fish_options(const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    const struct verb_option *o;
    for (size_t i = 0; (o = syntax_option(syntax_resolve(v), i)) != nullptr; i++) {
        (void)printf("complete -c skep -n '__skep_is %s' -l %s", name, o->name);
        if (syntax_letter(o) != 0) {
            (void)printf(" -s %c", syntax_letter(o));
        }
        if (o->arg != nullptr) {
            (void)fputs(strcmp(o->name, "output") == 0 ? " -x -a 'table json'"
                        : takes_path(o)                ? " -r -F"
                                                       : " -x",
                        stdout);
        }
        (void)fputs(" -d ", stdout);
        put_quoted(o->help);
        (void)putchar('\n');
    }
}

static void put_fish(const struct syntax *s)
{
    (void)fputs("# Completion of skep for fish: skep completion fish | source\n"
                "function __skep_words\n"
                "    set -l last\n"
                "    for word in (commandline -opc)[2..]\n"
                "        if test -n \"$last\"\n"
                "            set last\n"
                "        else if string match -qr -- '^(",
                stdout);
    put_valued(s, false);
    (void)puts(")$' $word\n"
               "            set last $word\n"
               "        else if not string match -q -- '-*' $word\n"
               "            echo $word\n"
               "        end\n"
               "    end\n"
               "end\n"
               "function __skep_is\n"
               "    set -l words (__skep_words)\n"
               "    string match -q -- \"$argv *\" \"$words \"\n"
               "end\n"
               "function __skep_has\n"
               "    test (count (__skep_words)) -eq $argv[1]; or return\n"
               "    test (count $argv) -eq 1; or __skep_is $argv[2..]\n"
               "end");
    for (size_t i = 0; i < s->verbs_count; i++) {
        const struct verb_row *v = &s->verbs[i];
        if (is_first_of_noun(&s->verbs[i])) {
            char help[160];
            noun_help(s, v->noun, help);
            (void)printf("complete -c skep -f -n '__skep_has 0' -a %s -d ", v->noun);
            put_quoted(help);
            (void)putchar('\n');
        }
        if (v->verb != nullptr) {
            (void)printf("complete -c skep -f -n '__skep_has 1 %s' -a %s -d ", v->noun, v->verb);
            put_quoted(syntax_resolve(v)->summary);
            (void)putchar('\n');
        }
        put_fish_options(v);
    }
}

int verb_completion(struct cli *cli)
{
    static const struct {
        const char *shell;
        void (*put)(const struct syntax *s);
    } shells[] = {{"bash", put_bash}, {"zsh", put_zsh}, {"fish", put_fish}};
    for (size_t i = 0; i < countof(shells); i++) {
        if (strcmp(shells[i].shell, cli->args[0]) == 0) {
            shells[i].put(&skep_syntax);
            return CLI_DONE;
        }
    }
    return cli_usage("%.40s is not one of the shells: bash, zsh, fish", cli->args[0]);
}
