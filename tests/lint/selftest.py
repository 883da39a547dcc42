"""A check is trusted once it has been seen to fail: each rule of lint, on a small sample.

Run by lint.sh; standard library only.
"""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path[:0] = [HERE, os.path.join(ROOT, "deploy")]
sys.dont_write_bytecode = True

import docs  # noqa: E402
import folders  # noqa: E402
import http_page  # noqa: E402
import isolation_page  # noqa: E402
import layers  # noqa: E402
import mkdocs_hooks  # noqa: E402
import packages  # noqa: E402
import python_package  # noqa: E402
import rules  # noqa: E402
import structs  # noqa: E402
import texts  # noqa: E402
import words  # noqa: E402
import wrap_comments  # noqa: E402


def findings(path, text):
    """The names of the rules that a file with this text at this path breaks."""
    found = rules.Findings()
    rules.check_text(path, text, found)
    if path.endswith((".c", ".h")):
        rules.check_c(path, text, found)
    else:
        rules.check_python(path, text, found)
    return sorted({rule for rule, _ in found.by_key})


class PythonPackage(unittest.TestCase):
    def test_an_import_goes_only_downward(self):
        for path, text, is_upward in (
            ("skep/app/a.py", "from .._client import api\nimport skep\nfrom .. import exception", False),
            ("skep/app/a.py", "def f():\n    from .._cli import api", True),
            ("skep/app/a.py", "from .. import _cli", True),
            ("skep/app/a.py", "importlib.import_module('skep._cli.main')", True),
            ("skep/_runner/a.py", "from .._client.api import query", True),
            ("skep/_caller/a.py", "import skep", True),
            ("skep/_caller/a.py", "if TYPE_CHECKING:\n    from ..app import App", False),
            ("skep/_caller/a.py", "if TYPE_CHECKING:\n    pass\nelse:\n    from ..app import App", True),
            ("skep/_caller/a.py", "# lint: allow upward-import: a reason\nfrom skep.app import App", False),
            ("skep/_caller/a.py", "# lint: allow upward-import:\nfrom skep.app import App", True),
            ("skep/__main__.py", "from ._cli.main import main", False),
        ):
            self.assertEqual(bool(list(python_package.upward_imports(path, text))), is_upward, text)

    def test_only_a_listed_file_may_be_unformatted(self):
        faults = list(python_package.format_faults({"old.py", "new.py"}, {"old.py", "rewritten.py"}))
        self.assertEqual(len(faults), 2)
        self.assertIn("new.py: format", faults[0])
        self.assertIn("rewritten.py is formatted", faults[1])


class Folders(unittest.TestCase):
    def test_a_cycle_is_told_with_its_files(self):
        texts = {"agent/a.c": '#include "agent/cell/b.h"\n', "agent/cell/b.h": "", "agent/cell/c.c": '#include "agent/a.h"\n',
                 "agent/a.h": "", "common/d.h": ""}
        told = list(folders.check(texts))
        self.assertEqual(len(told), 1)
        self.assertIn("agent -> agent/cell -> agent", told[0])
        self.assertIn("agent/cell/c.c includes agent", told[0])
        del texts["agent/cell/c.c"]
        self.assertEqual(list(folders.check(texts)), [])

    def test_a_path_without_its_folder_is_told(self):
        texts = {"agent/a.c": '#include "b.h"\n', "agent/b.h": ""}
        self.assertEqual(list(folders.check(texts)), ['agent/a.c: include-rooted: "b.h": write "agent/b.h"'])


class Structs(unittest.TestCase):
    def places(self, second, proto=""):
        return [finding.split(": ")[0] for finding in structs.check({"cli/a.c": second, "common/lane.h": "struct lane {\n};\n"}, proto)]

    def test_a_second_definition_names_the_owner(self):
        self.assertEqual(list(structs.check({"cli/a.c": "\nstruct lane {};", "common/lane.h": "struct lane {};"}, "")),
                         ["cli/a.c:2: second-struct: common/lane.h:1 also defines struct lane: give one of them a more specific name"])

    def test_each_form_of_a_definition_is_found(self):
        for text in ("static const struct lane\n{", "struct [[nodiscard]] lane {", "struct __attribute__((aligned(8))) lane {", "struct a { struct lane {"):
            self.assertEqual(self.places(text), ["cli/a.c:1"], text)

    def test_uses_and_unnamed_structs_are_no_definitions(self):
        self.assertEqual(self.places('struct lane;\nx = (struct lane){};\nstruct lane f(void) {}\n/* struct lane { */\nstruct {} a; struct {} b;'), [])

    def test_a_message_is_a_struct(self):
        self.assertEqual(self.places("struct spawn_reply {};\nstruct command {};", "message SpawnReply {\n}\nmessage Command {\n}\n"), ["cli/a.c:1"])

    def test_an_excuse_needs_a_reason(self):
        self.assertEqual(self.places("/* lint: allow second-struct: a simulated one */\nstruct lane {};"), [])
        self.assertEqual(self.places("/* lint: allow second-struct: */\nstruct lane {};"), ["cli/a.c:2"])


class Layers(unittest.TestCase):
    def rules(self, *pairs):
        return [finding.split(": ")[1] for finding in layers.check([layers.Reference(user, "f", owner) for user, owner in pairs])]

    def test_a_call_upward_is_refused_without_a_cycle(self):
        for low, high in (("core/base", "core/stats"), ("core/query", "core"), ("server/members", "server/archive")):
            self.assertEqual(self.rules((f"scheduler/{low}/a.c", f"scheduler/{high}/b.c")), ["call-upward"])
            self.assertEqual(self.rules((f"scheduler/{high}/b.c", f"scheduler/{low}/a.c")), [])
        self.assertEqual(self.rules(("scheduler/server/base/a.c", "scheduler/core/b.c"), ("scheduler/core/base/a.c", "common/b.c")), [])

    def test_the_subjects_of_a_layer_call_each_other_but_not_upward(self):
        scaling, health = "scheduler/core/scaling/a.c", "scheduler/core/health/b.c"
        self.assertEqual(self.rules((scaling, health), (health, scaling)), [])
        self.assertEqual(self.rules((health, "scheduler/core/invocations/c.c")), ["call-upward"])
        self.assertEqual(self.rules(("scheduler/core/access/c.c", health)), ["call-upward"])
        self.assertEqual(list(layers.check_directories([health])), [])

    def test_other_directories_may_not_call_each_other(self):
        self.assertEqual(self.rules(("cli/exercise/a.c", "cli/commands/b.c"), ("cli/commands/c.c", "cli/exercise/d.c")), ["directory-cycle"])

    def test_a_cycle_in_the_core_has_at_most_35_files(self):
        for count, expected in ((35, []), (36, ["file-cycle"])):
            files = [f"scheduler/core/scaling/{n}.c" for n in range(count)]
            self.assertEqual(self.rules(*zip(files, files[1:] + files[:1]), ("scheduler/core/a.c", files[0])), expected)

    def test_a_directory_of_a_layered_library_is_a_known_layer(self):
        self.assertEqual(list(layers.check_directories(["agent/new/a.c", "scheduler/core/base/a.c"])), [])
        self.assertIn("unknown-layer", *layers.check_directories(["scheduler/core/new/a.c"]))

    def test_objects_show_calls_and_tables_but_no_overrides_of_libc(self):
        sources = {"a.c": "int f(void), fsync(int); extern int table[]; int g(void) { return f() + fsync(table[0]); }",
                   "b.c": "int table[1]; int f(void) { return 0; } int fsync(int fd) { return fd; }"}
        with tempfile.TemporaryDirectory() as scratch:
            objects = {f"{scratch}/{name}.o": name for name in sources}
            for path, name in objects.items():
                subprocess.run(["gcc", "-xc", "-c", "-", "-o", path], input=sources[name], text=True, check=True)
            self.assertEqual(layers.references(objects), [("a.c", "f", "b.c"), ("a.c", "table", "b.c")])


class Bans(unittest.TestCase):
    def test_each_call_is_found(self):
        cases = {
            "unbounded-copy": "strcpy(a, b);",
            "truncating-copy": "strncpy(a, b, 3);",
            "number-without-errors": "n = atoi(text);",
            "strtok": "p = strtok(text, s);",
            "old-gate": "is_new = version >= VERSION_21;",
            "malloc": "p = strdup(text);",
            "signal-unsafe": "system(text);",
            "private-spawn": "posix_spawnp(&pid, name, nullptr, nullptr, argv, env);",
            "null": "p = NULL;",
            "void-status": "(void)file_replace(path, data, 0600, msg);",
            "private-replace": "fd = mkostemp(a, 0);\nrename(a, b);",
        }
        for rule, line in cases.items():
            with self.subTest(rule=rule):
                self.assertEqual(findings("cli/a.c", f"{line}\n"), [rule])

    def test_names_that_only_contain_a_banned_one_pass(self):
        self.assertEqual(findings("cli/a.c", "mem_strdup(p);\nstrtok_r(a, b, c);\nops->malloc(p);\nraft_malloc(3);\n"), [])

    def test_only_stored_data_has_old_gates(self):
        self.assertEqual(findings("scheduler/state/a.c", "is_new = version >= VERSION_5;\n"), [])
        self.assertEqual(findings("cli/a.c", "is_new = version >= VERSION_LATEST;\n"), [])
        self.assertEqual(findings("scheduler/server/a.c", "is_new = core_cluster_version(c) >= 7;\n"), ["old-gate"])

    def test_only_the_module_cells_and_runners_spawn(self) -> None:
        for path in ("common/child_spawn.c", "agent/cell/common/a.c", "agent/runners/http/a.c"):
            self.assertEqual(findings(path, "posix_spawn(a);\n"), [])
        self.assertEqual(findings("agent/gpu/a.c", "posix_spawn(a);\n"), ["private-spawn"])

    def test_a_rename_in_another_function_is_no_replacement(self) -> None:
        text = "void f(void)\n{\n    open(a, O_CREAT);\n}\n\nvoid g(void)\n{\n    rename(a, b);\n}\n"
        self.assertEqual(findings("cli/a.c", text), [])

    def test_comments_and_strings_are_not_code(self):
        self.assertEqual(findings("cli/a.c", '/* strcpy(a, b) */\nchar *s = "malloc(p)";\n// gets(a)\n'), [])

    def test_an_excuse_needs_a_reason(self):
        self.assertEqual(findings("cli/a.c", "p = malloc(3); /* lint: allow malloc: jansson's */\n"), [])
        self.assertEqual(findings("cli/a.c", "/* lint: allow malloc: jansson's */\np = malloc(3);\n"), [])
        self.assertEqual(findings("cli/a.c", "p = malloc(3); /* lint: allow malloc: */\n"), ["malloc"])
        self.assertEqual(findings("cli/a.c", "p = malloc(3); /* lint: allow strtok: why */\n"), ["malloc"])

    def test_allocation_is_free_in_mem_c_and_tests(self):
        self.assertEqual(findings("common/mem.c", "p = malloc(3);\n"), [])
        self.assertEqual(findings("tests/unit/a.c", "p = malloc(3);\n"), [])

    def test_sleeping_tests(self):
        self.assertEqual(findings("tests/unit/a.c", "usleep(5);\n"), ["sleep-in-test"])
        self.assertEqual(findings("agent/a.c", "usleep(5);\n"), [])
        self.assertEqual(findings("tests/integration/a.py", "time.sleep(1)\n"), ["sleep-in-test"])
        self.assertEqual(findings("tests/lib/a.py", "time.sleep(1)\n"), [])
        self.assertEqual(findings("tests/integration/a.py", 'code = """\ntime.sleep(1)\n"""\n'), [])
        self.assertEqual(findings("tests/component/cell/guest.c", "sleep(1);\n"), [])

    def test_core_has_no_world(self):
        for line in ("#include <uv.h>", "#include <time.h>", '#include "common/net/link.h"', "#include <openssl/evp.h>"):
            with self.subTest(line=line):
                self.assertEqual(findings("scheduler/core/a.c", line + "\n"), ["core-io"])
        self.assertEqual(findings("agent/core/a.c", "x = getenv(y);\n"), ["core-ambient"])
        self.assertEqual(findings("cli/a.c", "#include <uv.h>\n#include <time.h>\n"), [])

    def test_seams(self):
        self.assertEqual(findings("scheduler/server/a.c", "#include <raft.h>\n"), ["raft-include"])
        self.assertEqual(findings("scheduler/replica/a.c", "#include <raft.h>\n"), [])
        self.assertEqual(findings("agent/a.c", "#include <nng/nng.h>\n"), ["nng-include"])
        self.assertEqual(findings("agent/a.c", '#include "proto/skep.pb-c.h"\n'), ["protobuf-include"])
        self.assertEqual(findings("proto/a.c", '#include "proto/skep.pb-c.h"\n'), [])

    def test_struct_typedef(self):
        self.assertEqual(findings("cli/a.c", "typedef struct a b;\n"), ["struct-typedef"])
        self.assertEqual(findings("cli/a.c", "typedef int (*compare_fn)(int);\n"), [])
        self.assertEqual(findings("cli/a.c", "typedef struct status (*read_fn)(int);\n"), [])

    def test_ignoring_a_signal_is_no_handler(self):
        self.assertEqual(findings("cli/a.c", "(void)signal(SIGPIPE, SIG_IGN);\n"), [])
        self.assertEqual(findings("cli/a.c", "signal(SIGTERM, on_term);\n"), ["signal-unsafe"])


class Text(unittest.TestCase):
    def test_layout(self):
        self.assertEqual(findings("cli/a.c", "int a; \n"), ["trailing-space"])
        self.assertEqual(findings("cli/a.c", "\tint a;\n"), ["tab"])
        self.assertEqual(findings("cli/a.c", "int a;"), ["final-newline"])
        self.assertEqual(findings("cli/a.c", "/* " + "a" * 94 + " */\n"), [])
        self.assertEqual(findings("cli/a.c", "/* " + "a" * 95 + " */\n"), ["columns"])

    def test_unfinished(self):
        self.assertEqual(findings("cli/a.c", "/* TO" "DO: more */\n"), ["unfinished"])
        self.assertEqual(findings("cli/a.c", 'char *s = "/tmp/a-XXXXXX";\n'), [])

    def test_long_files(self):
        self.assertEqual(findings("cli/a.c", "int a;\n" * 1000), [])
        self.assertEqual(findings("cli/a.c", "int a;\n" * 1001), ["file-lines"])

    def test_include_guard(self):
        self.assertEqual(findings("cli/a.h", "int a;\n"), ["include-guard"])
        self.assertEqual(findings("cli/a.h", "#ifndef CLI_A_H\n#define CLI_A_H\n#endif\n"), [])


class Functions(unittest.TestCase):
    def test_the_hundredth_line_is_the_last(self):
        def function(lines):
            return "int f(int a)\n{\n" + "    a++;\n" * (lines - 3) + "}\n"

        self.assertEqual(findings("cli/a.c", function(100)), [])
        self.assertEqual(findings("cli/a.c", function(101)), ["function-lines"])

    def test_heads_on_several_lines(self):
        head = "static __attribute__((cold)) struct status thing_do(struct thing *t,\n    int (*f)(int), const char *s)\n{\n"
        self.assertEqual(findings("cli/a.c", head + "    s++;\n" * 99 + "}\n"), ["function-lines"])

    def test_tables_are_no_functions(self):
        self.assertEqual(findings("cli/a.c", "static const int a[] = {\n" + "    1,\n" * 150 + "};\n"), [])

    def test_macros_do_not_confuse_the_count(self):
        text = "#define BEGIN(x) \\\n    do {  \\\n    x\n" + "int f(void)\n{\n}\n" * 40
        self.assertEqual(findings("cli/a.c", text), [])


class Docs(unittest.TestCase):
    def test_what_a_page_lacks_and_what_is_gone(self):
        page = "| key | |\n|---|---|\n| `a`, `b.c` | `d` |\n"
        self.assertEqual(list(docs.compare("p.md", "it", ["a", "e"], docs.keys_of(page))),
                         ["p.md: it lacks e", "p.md: it has b.c, which the code does not know"])

    def test_links(self):
        pages = {"docs/a.md": "[b](b.md#the-first) [b](b.md#the-last) [c](c.md)", "docs/b.md": "## The first\n"}
        self.assertEqual(list(docs.check_links(pages)),
                         ["docs/a.md: b.md#the-last leads nowhere", "docs/a.md: c.md leads nowhere"])

    def test_the_index_leads_to_every_page(self):
        pages = {"docs/README.md": "[a](a.md#x) [examples](examples)", "docs/a.md": "[top](../README.md)", "README.md": "[index](docs/README.md)",
                 "docs/examples/one/README.md": "", "docs/examples/notes.md": "", "docs/b.md": "[c](c.md)", "docs/c.md": "[b](b.md)"}
        self.assertEqual([finding.split(":")[0] for finding in docs.check_reachable(pages)], ["docs/b.md", "docs/c.md", "docs/examples/notes.md"])

    def test_pages_that_sources_name_exist(self):
        pages = {"docs/a.md": "## The first\n"}
        files = {"a.c": "/* docs/a.md, docs/a.md#the-first. https://example.org/docs/b.md\n * docs/a.md#the-last */", "a.service": "file:/skep/docs/b.md"}
        self.assertEqual(list(docs.check_named_pages(files, pages)), ["a.c:2: there is no docs/a.md#the-last", "a.service:1: there is no docs/b.md"])

    def test_quoted_messages_are_the_products(self):
        sources = {"a.c": 'f("limit of %u MiB "\n  "reached", "a|b"); /* disk full */ g("one"); g("two");'}
        page = "## `limit of ... MiB reached`\n| `... reached`, `a\\|b` | run `something else` |\n`no quote`\n"
        self.assertEqual(list(docs.check_messages(page, sources)), [])
        page = "## `disk full`\n| `reached`, `limit of ... GiB` | |\n| `onetwo` | |\n"
        self.assertEqual(list(docs.check_messages(page, sources)),
                         [f'{docs.TROUBLESHOOTING}:{line}: no message of the product has "{part}"' for line, part in enumerate(("disk full", "GiB", "onetwo"), 1)])

    def test_named_files_are_there(self):
        page = "`tests/lint/docs.py`, `tests/lint/`, `tests/lint/*.py`, `tests/fuzz/corpus/NAME`, `cli/commands/verb_NOUN.c`, `role/name`"
        self.assertEqual(list(docs.check_paths({"a.md": page}, {"tests", "cli"})), [])
        self.assertEqual(list(docs.check_paths({"a.md": "`tests/gone.py`"}, {"tests"})), ["a.md: there is no tests/gone.py"])

    def test_a_script_in_a_command_can_be_run(self):
        page = "    tests/run.sh --ci\n$ ./mine.sh\n    python3 tests/lint/texts.py\n`tests/lint/texts.py` is a module.\n"
        self.assertEqual(list(docs.check_scripts({"a.md": page}, {"tests"})), [])
        for name in ("tests/lint/texts.py", "tests/gone.sh"):
            self.assertEqual(list(docs.check_scripts({"a.md": f"$ {name} build\n"}, {"tests"})), [f"a.md: {name} is not an executable script"])

    def test_an_empty_page_is_refused(self):
        self.assertEqual(list(docs.check_titles({"a.md": "", "b.md": "# B\n\nText.\n"})), ["a.md: a page needs a title and text"])

    def test_a_guide_has_a_budget_and_the_reference_has_none(self):
        full = "word " * 1700
        self.assertEqual(list(docs.check_budgets({"docs/guides/a.md": full, "docs/reference/a.md": full * 9, "docs/internals/a.md": full * 9})), [])
        self.assertIn("docs/guides/a.md: 1701 words, at most 1700", *docs.check_budgets({"docs/guides/a.md": full + "more"}))

    def test_prose_has_160_columns(self):
        line = "word " * 32
        self.assertEqual(list(docs.check_columns({"a.md": f"{line}\n"})), [])
        self.assertEqual(list(docs.check_columns({"a.md": f"\n- {line}\n"})), ["a.md:2: 162 columns, at most 160"])
        self.assertEqual(list(docs.check_columns({"a.md": f"| {line} |\n    {line}\n```\n{line}x\n```\n"})), [])


class HttpPage(unittest.TestCase):
    CODE = """enum { DAY_MS = 24 * 3600 * 1000 };
#define FUNCTION "/api/v1/functions" "/{function}"
#define BOTH (PARAM_BIT(WAIT) | \\
    PARAM_BIT(KEY))
    [PARAM_WAIT] = {"wait_ms", PARAM_IS_NUMBER, 1, UINT64_C(2) * DAY_MS, "One, " "two.", nullptr},
    [PARAM_KEY] =
        {"key", PARAM_IS_TEXT, 1, 1 << 7, "Help.", "idempotency-key"},
    ROUTE("GET", "/api/v1/pools/{pool}", "a", "A", serve_a, .params = PARAM_BIT(WAIT), ONE(A)),
    ROUTE("GET", "/healthz", "b", "B", serve_b, ONE(B)),
    ROUTE("POST", FUNCTION "/spawn", "c", "C", serve_c,
          .params = BOTH),
};
"""
    PAGE = "| `wait_ms` | 1 to 5 | It waits. |\n| `Idempotency-Key` | | It repeats. |\n"

    def test_values_and_requests_come_from_the_code(self):
        self.assertEqual(http_page.generated(f"{self.PAGE}{http_page.REQUESTS_HEAD}| `GET gone` | `a` |\n", self.CODE),
                         "| `wait_ms` | 1 to 172,800,000 | It waits. |\n| `Idempotency-Key` | up to 128 bytes | It repeats. |\n"
                         f"{http_page.REQUESTS_HEAD}| `GET pools/NAME` | `wait_ms` |\n| `POST F/spawn` | `wait_ms`, `Idempotency-Key` |\n")

    def test_each_parameter_and_no_other_has_a_meaning(self):
        for old, new, fault in (("It waits.", "", "describe `wait_ms`"), ("wait_ms", "gone", "has no parameter `gone`")):
            with self.assertRaisesRegex(ValueError, fault):
                http_page.generated(self.PAGE.replace(old, new), self.CODE)

    def test_an_unknown_constant_is_named(self):
        with self.assertRaisesRegex(ValueError, "definition of WEEK_MS"):
            http_page.generated(self.PAGE, self.CODE.replace("* DAY_MS", "* WEEK_MS"))


class IsolationPage(unittest.TestCase):
    CODE = '#define PROBE_CHECKS(X) \\\n    X(a, "a-b", "opens /proc/x " \\\n "and y_z") \\\n    X(c, "c", \\\n "the same through ..")\n'

    def test_each_check_gets_a_sentence_in_place_of_the_old_rows(self):
        self.assertEqual(isolation_page.generated(f"Text.\n{isolation_page.HEAD}| `gone` | It was. |\n", self.CODE),
                         f"Text.\n{isolation_page.HEAD}| `a-b` | It opens `/proc/x` and `y_z`. |\n| `c` | It does the same through `..`. |\n")

    def test_a_row_of_another_form_is_not_left_out(self):
        with self.assertRaisesRegex(ValueError, "a row is not of the form"):
            isolation_page.generated("", self.CODE + 'X(d, NAME, "tries")')

    def test_a_page_that_is_out_of_date_fails_until_it_is_written(self):
        with tempfile.NamedTemporaryFile() as page:
            statuses = [texts.update_page(page.name, lambda _: "new", ["a.py", *options]) for options in ([], ["--wrote"], ["--write"], [])]
        self.assertEqual(statuses, [1, 2, 0, 0])


class Site(unittest.TestCase):
    def test_links_out_of_the_manual_lead_into_the_site(self) -> None:
        linked: list[pathlib.Path] = []
        page = "[a](../CONTRIBUTING.md#code) [b](examples/go) [c](gone.md)\n```\n[d](../LICENSE)\n```\n"
        self.assertEqual(mkdocs_hooks.converted(mkdocs_hooks.ROOT / "docs/a.md", page, linked),
                         "[a](repository/CONTRIBUTING.md#code) [b](examples/go/README.md) [c](gone.md)\n```\n[d](../LICENSE)\n```\n")
        self.assertEqual([path.name for path in linked], ["CONTRIBUTING.md", "README.md"])

    def test_a_page_that_the_navigation_lacks_is_a_warning(self) -> None:
        pages = [mkdocs_hooks.ROOT / "docs" / name for name in ("a.md", "guides/b.md", "guides/c.md")]
        with self.assertLogs("mkdocs", "WARNING") as logs:
            mkdocs_hooks.check_navigation(["a.md", {"Guides": [{"B": "guides/b.md"}]}], pages)
        self.assertEqual(logs.output, ["WARNING:mkdocs:docs/guides/c.md is missing from nav in mkdocs.yml"])

    def test_anchors_are_those_that_links_are_checked_with(self) -> None:
        self.assertEqual({mkdocs_hooks.anchor("A pool's --min", "-")}, docs.anchors("## A pool's `--min`"))

    def test_a_diagram_is_drawn_whole_or_refused(self) -> None:
        self.assertIn('"a" -> "b" [label=" calls ", dir=forward]', mkdocs_hooks.graphviz_of('flowchart LR\n  a["A"]-->|calls|b\n'))
        with self.assertRaisesRegex(ValueError, "cannot draw this line of a diagram: a-.->b"):
            mkdocs_hooks.graphviz_of("flowchart LR\n  a-.->b\n")


class Texts(unittest.TestCase):
    def test_adjacent_c_literals_are_one_text_with_gaps(self):
        code = '/* "no" */ char c = \'"\';\nf("a %-8.*s "\n  "b %" PRIu64 " 5%%\\n", "c"); // "no"\n'
        self.assertEqual(list(texts.literals("a.c", code)), [(2, "a \0 \nb \0 5% "), (3, "c")])

    def test_templates_nest(self):
        code = '// "no"\nx = s.match(/["`]/) && `a ${f({ k: "b" },\n  `c ${d}`)} e`;\n'
        self.assertEqual(list(texts.literals("a.js", code)), [(2, "b"), (3, "c \0"), (2, "a \0\n e")])

    def test_docstrings_and_tags_are_no_texts(self):
        self.assertEqual(list(texts.literals("a.py", '"""no"""\nx = "a b"\n')), [(2, "a b")])
        self.assertEqual(list(texts.literals("a.html", '<p class="no">a b</p>')), [(1, "\0a b\0")])


class Words(unittest.TestCase):
    def found(self, path, content):
        return [finding.split(" -> ")[0] for finding in words.check_words(path, content)]

    def test_a_finding_names_line_word_and_replacement(self):
        self.assertEqual(list(words.check_words("a.md", "# A\n\nThe Folder.\n")), ["a.md:3: Folder -> directory"])

    def test_phrases_are_found_across_lines(self):
        self.assertEqual(self.found("a.md", "```\nx\n```\nIt gives\nway to his cell pool.\n"), ["a.md:4: gives way", "a.md:5: his", "a.md:5: cell pool"])
        self.assertEqual(self.found("cli/a.c", 'f("the front "\n  "door has no room");'), ["cli/a.c:1: front door", "cli/a.c:2: room"])

    def test_code_and_link_targets_are_not_prose(self):
        page = "A `folder` and [a link](wall.md#room).\n\n    no room\n\n```\nno room\n```\n[The folder](a.md)\n"
        self.assertEqual(self.found("a.md", page), ["a.md:8: folder"])

    def test_the_glossary_may_name_old_terms(self):
        self.assertEqual(self.found(words.GLOSSARY, "A wall."), [])

    def test_standard_terms_pass(self):
        page = "The wall clock, a node pool, the canary, the certificate authority, a majority, a processor, the theme, headroom."
        self.assertEqual(self.found("a.md", page), [])
        self.assertEqual(self.found("a.md", "A wall, a cell pool, the authority."), ["a.md:1: " + w for w in ("wall", "cell pool", "authority")])

    def test_names_of_interfaces_pass(self):
        for literal in ("marker", "set cells.pool or seal.cluster_key", "give --walls-not-needed", "run skep-canary", "kind no_room", "see skep-agent walls",
                        "labels? walls? gvisor?", "write seal: {cluster_key: x}", "room, fgd or best-fit", "the key `pool` is old"):
            self.assertEqual(self.found("cli/a.c", f'f("{literal}"); /* the folder */'), [], literal)

    def test_a_string_can_be_excused_with_a_reason(self):
        self.assertEqual(self.found("cli/a.c", 'f("skep seal 1");'), ["cli/a.c:1: seal"])
        self.assertEqual(self.found("cli/a.c", '/* lint: allow words: a key is derived from it */\nf("skep seal 1");'), [])

    def test_the_dashboard_is_checked(self):
        self.assertEqual(self.found("a.js", 'h("h2", `Needs you: ${room}`, "room");'), ["a.js:1: Needs you"])

    def test_a_path_that_names_nothing_is_an_error(self):
        done = subprocess.run([sys.executable, "-B", os.path.join(HERE, "words.py"), "nowhere.md"], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn("nowhere.md names no page", done.stderr)


class Wrap(unittest.TestCase):
    def test_prose_flows_into_the_next_line(self):
        text = "/* " + "word " * 22 + "end\n * next line. */\n"
        self.assertEqual(wrap_comments.wrap_file(text), "/* " + ("word " * 19).strip() + "\n * " + "word " * 3 + "end next line. */\n")

    def test_tables_keep_their_rows(self):
        row = " *     NAME    " + "word " * 20
        text = "/* Head.\n" + row.rstrip() + "\n *     OTHER   x\n */\n"
        wrapped = wrap_comments.wrap_file(text)
        self.assertIn("\n *     OTHER   x\n", wrapped)
        self.assertLessEqual(max(map(len, wrapped.split("\n"))), 100)

    def test_a_comment_behind_code_moves_above(self):
        text = "struct a {\n    int b; /* " + "word " * 20 + "*/\n    int c; /* " + "word " * 17 + "and\n              more */\n};\n"
        wrapped = wrap_comments.wrap_file(text)
        self.assertIn("\n    int b;\n", wrapped)
        self.assertIn("\n    int c;\n", wrapped)
        self.assertLessEqual(max(map(len, wrapped.split("\n"))), 100)

    def test_what_fits_is_left_alone(self):
        text = "/* a\n * b */\nint c; /* d */\n"
        self.assertEqual(wrap_comments.wrap_file(text), text)


class Packages(unittest.TestCase):
    STATUS = (
        "libcyaml-dev\tlibcyaml1 (= 1.3),\t\tno\toptional\n"
        "libcyaml1\tlibyaml-0-2 | libyaml-1,\t\tno\toptional\n"
        "libyaml-0-2\t,\t\tno\toptional\n"
        "libyaml-dev\t,\t\tno\toptional\n"
        "mawk\t,\tawk (= 1)\tno\trequired\n"
        "gcc\tlibc-dev,\t\tno\toptional\n"
        "libc6-dev\t,\tlibc-dev (= 2.36), other\tno\toptional\n"
    )

    def test_a_header_of_no_listed_package_is_named(self):
        """The fault this lint is for: yaml.h was there by chance, since libcyaml-dev does not bring it."""
        uses = packages.headers("common/yamldoc.c.o: #deps 2, deps mtime 1 (VALID)\n    /src/common/yamldoc.c\n    /usr/include/yaml.h\n")[()]
        owner = packages.owners(uses)
        self.assertEqual(owner, {"/usr/include/yaml.h": "libyaml-dev"})
        known = packages.Packages(self.STATUS)
        lines = list(packages.missing(uses, owner, known.closure(["libcyaml-dev"]), "the list"))
        self.assertEqual(lines, ["/usr/include/yaml.h is in libyaml-dev, which is not among the list; used by common/yamldoc.c.o"])
        self.assertEqual(list(packages.missing(uses, owner, known.closure(["libcyaml-dev", "libyaml-dev"]), "the list")), [])
        self.assertIn("is in no package", next(packages.missing({"/usr/include/x.h": {"a.o"}}, {}, set(), "the list")))

    def test_only_an_optional_peer_may_need_the_benchmark_packages(self):
        peer, other = (f"tests/bench/CMakeFiles/queue_peers.dir/{name}.c.o" for name in ("queue_rabbitmq", "queue_peers"))
        log = "".join(f"{target}: #deps 1, deps mtime 1 (VALID)\n    /usr/include/amqp.h\n" for target in (peer, other))
        self.assertEqual(packages.headers(log), {("--bench",): {"/usr/include/amqp.h": {peer}}, (): {"/usr/include/amqp.h": {other}}})

    def test_what_comes_with_a_package(self):
        known = packages.Packages(self.STATUS)
        self.assertEqual(known.closure(["libcyaml-dev"]), {"libcyaml-dev", "libcyaml1", "libyaml-0-2", "mawk"})
        self.assertIn("libc6-dev", known.closure(["gcc"]))

    def test_programs_stand_where_commands_do(self):
        shell = """
            make -C x | sort && (cd y; A=1 gzip z) # nft
            if ! curl "$u"; then "${as_root[@]}" depmod -b z; fi
            lists=(jq zip)
            x=$(timeout 5 openssl rand) y='see (man) it'
            printf '%s' a | xargs -0 -P 2 tidy --quiet
            case $z in run) /usr/sbin/runc list ;; esac
        """
        found = set(packages.programs_of_shell(shell))
        self.assertLessEqual({"make", "sort", "gzip", "curl", "depmod", "openssl", "tidy", "/usr/sbin/runc"}, found)
        self.assertEqual(found & {"nft", "jq", "zip", "man", "run", "list", "rand"}, set())

    def test_programs_of_c_and_python(self):
        c = 'const char *const args[] = {"mkfs.erofs", "-q"}; /* "/bin/no" */ open("/usr/bin/runsc", "liba.so.13"); name[] = {"join"};'
        self.assertEqual(set(packages.programs_of_c(c)), {"mkfs.erofs", "/usr/bin/runsc", "liba.so.13"})
        self.assertEqual(list(packages.programs_of_python('subprocess.run(["ldd", x], env=["no"])\nimport os\n')), ["ldd"])

    def test_old_and_new_places_are_the_same(self):
        self.assertEqual(packages.owners(["/usr/bin/bash", "/bin/bash", "/no/such"]), {"/usr/bin/bash": "bash", "/bin/bash": "bash"})


if __name__ == "__main__":
    unittest.main()
