"""Skep declares NVIDIA's interfaces itself. These tests compare the declarations with NVIDIA's headers and libraries, and assemble the PTX."""

import ast
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).parents[3]
CACHE = pathlib.Path("/var/cache/skep-cuda")
PTXAS = CACHE / "toolkit/bin/ptxas"

# C++ can take a function's type apart. Two types are alike if they have the same size and are passed in the same way.
PROLOGUE = """
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <cuda.h>
#include <nvml.h>
#undef NVML_TEMPERATURE_GPU
namespace skep {
#include "agent/check/program/driver.h"
#define static /* as in `char out[static 32]`, which C++ lacks */
#include "agent/gpu/nvml.h"
}
template <class A, class B> constexpr bool alike =
    sizeof(A) == sizeof(B) && alignof(A) == alignof(B) && __is_class(A) == __is_class(B) && __is_pointer(A) == __is_pointer(B);
template <class A> concept complete = requires { sizeof(A); };
template <class A, class B> constexpr bool alike<A *, B *> = [] { if constexpr (complete<A>) return alike<A, B>; else return true; }();
template <class... A, class R, class... B> constexpr bool alike<int(A...), R(B...)> = alike<int, R> && (alike<A, B> && ...);
"""
CONSTANTS = {
    "DRIVER_ATTRIBUTE_MANAGED_MEMORY": "CU_DEVICE_ATTRIBUTE_MANAGED_MEMORY", "DRIVER_ATTACH_GLOBAL": "CU_MEM_ATTACH_GLOBAL",
    "DRIVER_IPC_LAZY_PEERS": "CU_IPC_MEM_LAZY_ENABLE_PEER_ACCESS", "NVML_EVENT_XID": "nvmlEventTypeXidCriticalError",
    "DRIVER_MODE_PROHIBITED": "CU_COMPUTEMODE_PROHIBITED", "DRIVER_MODE_EXCLUSIVE": "CU_COMPUTEMODE_EXCLUSIVE_PROCESS",
    "DRIVER_ATTRIBUTE_COMPUTE_MODE": "CU_DEVICE_ATTRIBUTE_COMPUTE_MODE", "NVML_FIELD_RECOVERY": "NVML_FI_DEV_GET_GPU_RECOVERY_ACTION",
    **{f"CUDA_{name}": f"CUDA_ERROR_{name}" for name in ("INVALID_VALUE", "NOT_INITIALIZED", "NOT_READY", "NOT_SUPPORTED", "TIMEOUT")},
}


def expanded(header, definition, table):
    """The rows of a table in a header, as tuples of texts."""
    source = f'#include "{header}"\n#define {definition}\nROWS {table}(ROW)\n'
    text = subprocess.run(["gcc", "-E", "-P", f"-I{ROOT}", "-"], input=source, text=True, stdout=subprocess.PIPE, check=True).stdout
    return ast.literal_eval(f"[{text.rpartition('ROWS')[2]}]")


def functions(header, table):
    return expanded(header, "ROW(member, symbol, arguments) (symbol, #arguments),", table)


def same_function(symbol, arguments):
    return f"alike<int{arguments.replace('struct ', 'skep::')}, decltype({symbol})>"


@unittest.skipUnless(PTXAS.exists(), "no CUDA toolkit")
class Toolkit(unittest.TestCase):
    maxDiff = None

    def errors(self, claims):
        source = PROLOGUE + "".join(f'static_assert({claim}, "{claim}");\n' for claim in claims)
        done = subprocess.run(["clang-22", "-xc++", "-std=gnu++20", "-nostdinc++", "-fsyntax-only", "-w", f"-I{ROOT}", f"-I{CACHE}/toolkit/include", "-"],
                              input=source, text=True, capture_output=True, check=False)
        return done.stderr

    def test_the_declarations_agree_with_the_headers(self):
        rows = functions("agent/check/program/driver.h", "DRIVER_FUNCTIONS") + functions("agent/gpu/park/cuda.h", "CUDA_FUNCTIONS")
        rows += expanded("agent/gpu/nvml.h", "ROW(member, symbol, older, arguments) (symbol, #arguments),", "NVML_FUNCTIONS")
        codes = expanded("agent/check/program/driver.c", "ROW(code, name, fix) (code, #name),", "DRIVER_FIXES")
        self.assertTrue(len(rows) > 50 and len(codes) > 10)
        claims = [same_function(*row) for row in rows] + [f"{code} == {name}" for code, name in codes]
        claims += [f"(int)skep::{ours} == (int){theirs}" for ours, theirs in CONSTANTS.items()]
        claims.append("offsetof(skep::nvml_event, gpu_instance) == offsetof(nvmlEventData_t, gpuInstanceId)")
        self.assertEqual(self.errors(claims), "")

    def test_no_function_is_an_older_version_that_the_header_replaces(self):
        macros = subprocess.check_output(["gcc", "-E", "-dM", f"{CACHE}/toolkit/include/cuda.h"], text=True)
        replaced = set(re.findall(r"(?m)^#define (\w+) .*_v\d", macros))
        self.assertIn("cuMemAlloc", replaced)
        self.assertEqual(replaced & dict(functions("agent/check/program/driver.h", "DRIVER_FUNCTIONS")).keys(), set())

    def test_a_wrong_declaration_is_found(self):
        for wrong in "(uint32_t *, size_t)", "(uint64_t *, unsigned)", "(uint64_t, size_t)", "(uint64_t *)":
            self.assertIn("static_assert", self.errors([same_function("cuMemAlloc_v2", wrong)]), wrong)

    def test_each_library_has_the_functions_of_the_check(self):
        libraries = list(CACHE.glob("*/libcuda.so.1"))
        self.assertTrue(libraries)
        for library in libraries:
            exported = subprocess.check_output(["nm", "-D", "--defined-only", library], text=True).split()
            self.assertEqual(dict(functions("agent/check/program/driver.h", "DRIVER_FUNCTIONS")).keys() - exported, set(), library)

    def test_the_kernel_assembles_for_each_architecture(self):
        text = subprocess.check_output(["gcc", "-E", "-P", ROOT / "agent/check/program/kernel.h"], text=True)
        ptx = "".join(map(ast.literal_eval, re.findall(r'"[^"]*"', text)))
        with tempfile.TemporaryDirectory() as directory:
            pathlib.Path(directory, "check.ptx").write_text(ptx)
            for architecture in 75, 80, 86, 89, 90, 100, 120:
                subprocess.run([PTXAS, "--warning-as-error", f"-arch=sm_{architecture}", "-o", "cubin", "check.ptx"], cwd=directory, check=True)
                self.assertIn(b".text.skep_check", pathlib.Path(directory, "cubin").read_bytes())


if __name__ == "__main__":
    unittest.main()
