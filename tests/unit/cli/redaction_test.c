#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/support/redaction.h"

#include <string.h>

#define HEX "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static void expect(void (*redact)(struct bytes, struct buffer *), const char *text,
                   const char *left)
{
    struct buffer out = {};
    redact(bytes_of(text, strlen(text)), &out);
    assert_int_equal(buffer_put_u8(&out, 0).code, STATUS_OK);
    assert_string_equal((const char *)out.data, left);
    buffer_close(&out);
}

static void a_url_keeps_only_its_scheme_and_host(void **)
{
    expect(redaction_text, "at https://box:8443 or https://box/ now",
           "at https://box:8443 or https://box/ now");
    expect(redaction_text, "\"pg://ann:p'w@d@db:5432/x\" y",
           "\"pg://[removed]@db:5432/[removed]\" y");
    expect(redaction_text, "https://hooks/T1/B2/key\ns3://b?Signature=1",
           "https://hooks/[removed]\ns3://b/[removed]");
    expect(redaction_text, "pg://ann:pass/word@db", "pg://[removed]");
    expect(redaction_text, "://", "://");
}

static void tokens_and_keys_go_but_digests_and_metrics_stay(void **)
{
    expect(redaction_text, "skep_agent_bytes skep_dead 1 sha256:" HEX,
           "skep_agent_bytes skep_dead 1 sha256:" HEX);
    expect(redaction_text, "Bearer skep_" HEX ", cut skep_0123456789abcdef0...",
           "Bearer [removed], cut [removed]...");
    expect(redaction_text, "skep-join-v1.aB-_c 'skepinv_aB-_c' skep-join.service",
           "[removed] '[removed]' skep-join.service");
    expect(redaction_text, "a\n-----BEGIN PRIVATE KEY-----\nAB\n-----END PRIVATE KEY-----\nb",
           "a\n[removed]\nb");
    expect(redaction_text, "a -----BEGIN PRIVATE KEY-----\nAB\nCD", "a [removed]");
    expect(redaction_text, "\033[2J\ta\r\n", "?[2J\ta?\n");
}

static void a_log_keeps_only_the_lines_of_daemons(void **)
{
    expect(redaction_log,
           "ut line\nhello\n\ntime=1 event=a why=\"open x: full\"\na.c:7: check failed: n > 0\n"
           "it said check failed: no\n{\"time\":\"1\",\"why\":\"http://a:b@c\"}",
           "time=1 event=a why=\"open x: full\"\na.c:7: check failed: n > 0\n"
           "{\"time\":\"1\",\"why\":\"http://[removed]@c\"}\n");
}

static void a_line_about_a_function_loses_its_quote(void **)
{
    expect(redaction_log, "time=1 why=\"exited: a \\\" b\" instance=i-1 n=2\n",
           "time=1 why=\"exited: [removed]\" instance=i-1 n=2\n");
    expect(redaction_log, "{\"time\":\"1\",\"function\":\"f\",\"why\":\"exited: a,b}\",\"n\":2}\n",
           "{\"time\":\"1\",\"function\":\"f\",\"why\":\"exited: [removed]\",\"n\":2}\n");
    expect(redaction_log, "time=1 function=f why=\"exited: it was cut \\",
           "time=1 function=f why=\"exited: [removed]\"\n");
    expect(redaction_log,
           "time=1 text=\"no function=f\" why=\"a: b\"\ntime=2 function=f why=gone\n",
           "time=1 text=\"no function=f\" why=\"a: b\"\ntime=2 function=f why=gone\n");
}

static void a_log_loses_the_access_log(void **)
{
    expect(redaction_log,
           "time=1 event=request path=/a\n{\"time\":\"1\",\"event\":\"request\",\"path\":\"/a\"}\n"
           "time=2 event=\"request failed\" n=request\n",
           "time=2 event=\"request failed\" n=request\n");
}

static void a_pool_provider_loses_its_message(void **)
{
    expect(redaction_text, "add failed (denied: key (a) \"b\"); next\nlist failed (busy); so: wait",
           "add failed (denied: [removed])\nlist failed (busy); so: wait");
    expect(redaction_text, "the provider's remove fails (invalid: key a)",
           "the provider's remove fails (invalid: [removed])");
    expect(redaction_log,
           "time=1 error=denied message=key n=2\n{\"time\":\"1\",\"message\":\"a \\\" b\"}\n"
           "time=2 detail=\"the provider's add fails (denied: key)\" n=2\n",
           "time=1 error=denied message=\"[removed]\" n=2\n"
           "{\"time\":\"1\",\"message\":\"[removed]\"}\n"
           "time=2 detail=\"the provider's add fails (denied: [removed]\" n=2\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_url_keeps_only_its_scheme_and_host),
        cmocka_unit_test(tokens_and_keys_go_but_digests_and_metrics_stay),
        cmocka_unit_test(a_log_keeps_only_the_lines_of_daemons),
        cmocka_unit_test(a_line_about_a_function_loses_its_quote),
        cmocka_unit_test(a_log_loses_the_access_log),
        cmocka_unit_test(a_pool_provider_loses_its_message),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
