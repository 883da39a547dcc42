#include "cli/build/debian_step.h"

#include "cli/build/driver.h"
#include "cli/common/builder_files.h"
#include "cli/deploy/deploy_plan.h"
#include "cli/packages/ecosystems.h"
#include "cli/packages/lock_file.h"
#include "common/manifest/build_keys.h"

#include <string.h>

#define WHERE "packages.debian"
/* A lock file of mmdebstrap lacks this line, and lists a whole root file system. */
#define LOCK_MARK "# A build step adds these packages to the image.\n"

enum { EXIT_PINS_ARE_GONE = 65 }; /* of apt_step.sh */

static void build_begin(struct step_writer *w, struct build *b)
{
    const struct deployment *d = w->planning.deployment;
    ecosystem_begin(b, w->build.project, SET_DEBIAN, w->planning.msg);
    lock_file_choose(b, lock_name_of(b, &d->manifest, d->functions[d->at].place, SET_DEBIAN));
}

enum debian_way debian_step_choose(struct step_writer *w)
{
    struct build b;
    build_begin(w, &b);
    const bool holds = status_is_ok(b.ecosystem->inputs(&b)) && lock_file_holds(&b);
    const bool has_tool = builder_own() == BUILDER_NONE && build_has_tool(&b, "mmdebstrap");
    const bool of_step = b.on_disk != nullptr && strstr(b.on_disk, LOCK_MARK) != nullptr;
    const bool of_mmdebstrap = b.on_disk != nullptr && !of_step && (holds || has_tool);
    ecosystem_end(&b);
    if (of_mmdebstrap || !deploy_plan_offers_steps(w->planning.deployment, of_step || !has_tool)) {
        return DEBIAN_BY_MMDEBSTRAP;
    }
    return has_tool && !of_step && !b.project->locked ? DEBIAN_BY_EITHER : DEBIAN_BY_STEP;
}

static struct status inputs_read(struct build *b)
{
    const struct function_spec *spec = b->project->spec;
    const char *from = spec_is_built(spec) ? spec->build_from : BASE_IMAGE_DEFAULT;
    char *text = nullptr;
    TRY(b->file != nullptr ? build_read(b, b->file, &text) : status_ok());
    b->wanted = text != nullptr ? build_lines(b, text) : b->named;
    if (package_set_adds_python(spec, SET_DEBIAN) && base_release_find(from) == nullptr) {
        WORDS_ADD(b, &b->wanted, "?python3");
    }
    build_input(b, from);
    build_input(b, words_join(b, &b->wanted));
    return lock_file_read(b);
}

static struct status resolve(struct step_writer *w, struct build *b, const struct image_spec *image)
{
    const struct step step = step_writer_apt(w, WHERE, "resolve", &b->wanted);
    const char *pins;
    int code;
    (void)fputs(WHERE ": resolving with apt\n", stderr);
    TRY(driver_ask(&w->planning, image, &step, &pins, &code));
    b->lock = build_text(b, LOCK_MARK "%s", pins);
    return code == 0 ? status_ok() : status_fail(b->msg, STATUS_FAILED, WHERE ": apt failed");
}

/* With packages.debian alone, a function runs as user 1000, who then needs a name. */
static struct status install(struct step_writer *w, struct build *b,
                             const struct image_spec *parent, const struct image_spec **out)
{
    const struct words pins = b->lock != nullptr ? build_lines(b, b->lock) : b->wanted;
    const char *action = spec_is_built(b->project->spec) ? "install" : "install-with-user";
    step_writer_begin(w, parent);
    step_writer_add(w, step_writer_apt(w, WHERE, action, &pins));
    return driver_build(&w->planning, &w->list, out);
}

/* Mirrors drop a version once it is replaced. A failed download or script is no reason to change
 * the lock file. */
static bool pins_are_gone(struct step_writer *w, struct build *b, const struct image_spec *image)
{
    const struct words pins = build_lines(b, b->lock);
    const struct step step = step_writer_apt(w, WHERE, "check", &pins);
    const struct errmsg why = *b->msg;
    const char *output;
    int code;
    const bool asked = status_is_ok(driver_ask(&w->planning, image, &step, &output, &code));
    *b->msg = why;
    return asked && code == EXIT_PINS_ARE_GONE;
}

static struct status locked_install(struct step_writer *w, struct build *b,
                                    const struct image_spec **image)
{
    const struct image_spec *parent = *image;
    const bool plans = w->planning.deployment->cli->options.plan != 0;
    TRY(status_prefix(b->msg, inputs_read(b), WHERE));
    if (b->lock != nullptr || plans) {
        const struct status s = install(w, b, parent, image);
        if (s.code != STATUS_FAILED || plans || b->project->locked || b->foreign ||
            !pins_are_gone(w, b, parent)) {
            return s;
        }
        (void)fprintf(stderr, WHERE ": the mirrors lack versions of %s\n", b->lock_name);
    }
    step_writer_begin(w, parent);
    TRY(resolve(w, b, parent));
    TRY(install(w, b, parent, image));
    return lock_file_write(b) ? deployment_pack(w->planning.deployment, b->msg) : status_ok();
}

struct status debian_step_build(struct step_writer *w, const struct image_spec **image)
{
    struct build b;
    build_begin(w, &b);
    const struct status s = locked_install(w, &b, image);
    ecosystem_end(&b);
    return s;
}
