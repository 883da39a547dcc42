/* Defines build_version. The shipped programs link a copy of this object that is compiled for each
 * commit (BuildStamp.cmake). The copy in skep_common has the release alone, so that a commit links
 * no test again. */
#include "common/build_version.h"

#ifndef SKEP_COMMIT
#define SKEP_COMMIT ""
#endif

const char build_version[BUILD_VERSION_BYTES] __attribute__((section(".skep_version"))) =
    SKEP_VERSION SKEP_COMMIT;
