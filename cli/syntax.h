/* The command table (cli/syntax_rows.c) and lookups in it. Parsing, help, completion, man pages,
 * docs/reference/cli.md and the commands of the Python package all come from this table.
 *
 * Thread: one. */
#ifndef CLI_SYNTAX_H
#define CLI_SYNTAX_H

#include "cli/common/cli.h"

/* The field of struct options that an option sets. kind: s text, i number, f flag, l a text that
 * joins the values of a repeated option with commas, c the same with OPTION_SEPARATOR. */
struct option_field {
    const char *name;
    size_t offset;
    uint64_t min, max; /* of a number */
    char letter, kind;
};

/* An option of one command. An option that is sent becomes the action's argument of the same name
 * and needs no field. With SEND_EACH it may be repeated, and each value is an argument. */
struct verb_option {
    const char *name, *arg, *help; /* arg NULL: a flag */
    enum { SEND_NEVER, SEND_OR_EMPTY, SEND_IF_GIVEN, SEND_EACH } send;
    const char *flag_value; /* what a flag sends */
    const char *missing;    /* the usage error without this option; NULL: it is optional */
    const char *field;      /* its field's name, where other commands give the name another kind */
    char letter;            /* its short form, where its field has none */
};

enum verb_flag {
    /* The common options, in the order of syntax.common. */
    TAKES_CONTEXT = 1 << 0,
    TAKES_OUTPUT = 1 << 1,
    TAKES_WATCH = 1 << 2,
    TAKES_SORT = 1 << 3,
    TAKES_YES = 1 << 4,
    /* --in. The first argument and --function are names in a namespace. */
    QUALIFIED = 1 << 5,
    /* It is refused with SKEP_URL, which all commands without TAKES_CONTEXT ignore. */
    NEEDS_CERTIFICATE = 1 << 6,
    TAKES_LOGIN = 1 << 7, /* except with the personal token of skep login */
    NO_NAME = 1 << 8,     /* with QUALIFIED: the first argument is something else, such as an ID */
    OF_IMAGES = 1 << 9,   /* with QUALIFIED: a plain name is the cluster's, not default's */
    INTERNAL = 1 << 10,   /* Only skep itself runs the command, so no list of commands has it. */
    NAME_OR_ID = 1 << 11, /* with QUALIFIED: the first argument may also be an ID */
    PRINTS_CSV = 1 << 12, /* Its own option --output also takes csv. */
};

struct verb_row {
    const char *noun, *verb; /* verb NULL: the noun alone */
    const char *args;        /* a word for each argument; an optional word begins with [ */
    unsigned flags;
    const char *summary;
    const char *example;               /* the words after the command's name */
    const char *details;               /* for help and man pages; may be NULL */
    const struct verb_option *options; /* up to a NULL name; may be NULL */
    const char *confirm;               /* the prompt; %s stands for the first argument */
    struct cli_request request;
    verb_run run;         /* NULL: cli_forward */
    const char *section;  /* a heading that begins with this row */
    const char *job;      /* in a noun's first row: its few words in the overview */
    const char *alias_of; /* "noun verb"; an alias has only its own noun and verb beside it */
};

struct syntax {
    const struct verb_row *verbs;
    size_t verbs_count;
    const struct verb_option *common; /* up to a NULL name */
    const char *exit_codes;
};

extern const struct syntax skep_syntax;
extern const struct option_field option_fields[]; /* up to a NULL name */

enum { VERB_NAME_BYTES = 48, OPTION_LABEL_BYTES = 48 };

/* The row with these words, which may be an alias; NULL when there is none. */
const struct verb_row *syntax_find(const char *noun, const char *verb);
/* The command of words that no help lists: a former name, or another tool's usual name. verb may be
 * NULL, and *has_verb says whether it is part of the name. NULL: there is none. */
const struct verb_row *spelling_find(const char *noun, const char *verb, bool *has_verb);
/* Calls `found` with each of those names, and the command that it stands for. */
void spelling_each(void (*found)(const char *noun, const char *verb, const struct verb_row *meant));
/* The first row with this noun, or NULL. */
const struct verb_row *syntax_first(const char *noun);
/* The command that an alias stands for; any other row is returned as it is. */
const struct verb_row *syntax_resolve(const struct verb_row *v);
/* The first alias of a command, or NULL. */
const struct verb_row *syntax_alias(const struct verb_row *v);
/* "node list" */
void syntax_name(const struct verb_row *v, char out[VERB_NAME_BYTES]);
/* The command's own options, then its common options; NULL after the last. */
const struct verb_option *syntax_option(const struct verb_row *v, size_t at);
/* NULL for an option that is only sent. */
const struct option_field *syntax_field(const struct verb_option *o);
/* The option's short form, or 0. */
char syntax_letter(const struct verb_option *o);
/* A former or usual name of the option, which no help lists; NULL: it has none. */
const char *syntax_other_name(const struct verb_option *o);
/* "-t, --timeout TIME" */
void syntax_label(const struct verb_option *o, char out[OPTION_LABEL_BYTES]);

/* help.c: the overview; the commands of a group; one command. */
void help_overview(FILE *to);
void help_group(FILE *to, const char *noun);
void help_command(FILE *to, const struct verb_row *v);

#endif
