/* The kernel that skep-check runs: each thread replaces its 32-bit word by 3 * word + its index.
 * The driver compiles it for any GPU from Maxwell on. The test cuda_toolkit assembles it. */
#ifndef AGENT_CHECK_PROGRAM_KERNEL_H
#define AGENT_CHECK_PROGRAM_KERNEL_H

#define KERNEL_NAME "skep_check"

static const char kernel_ptx[] = ".version 6.0\n"
                                 ".target sm_50\n"
                                 ".address_size 64\n"
                                 ".visible .entry " KERNEL_NAME "(.param .u64 words)\n"
                                 "{\n"
                                 "  .reg .u32 %block, %width, %index, %word;\n"
                                 "  .reg .u64 %at;\n"
                                 "  mov.u32 %block, %ctaid.x;\n"
                                 "  mov.u32 %width, %ntid.x;\n"
                                 "  mov.u32 %index, %tid.x;\n"
                                 "  mad.lo.u32 %index, %block, %width, %index;\n"
                                 "  ld.param.u64 %at, [words];\n"
                                 "  cvta.to.global.u64 %at, %at;\n"
                                 "  mad.wide.u32 %at, %index, 4, %at;\n"
                                 "  ld.global.u32 %word, [%at];\n"
                                 "  mad.lo.u32 %word, %word, 3, %index;\n"
                                 "  st.global.u32 [%at], %word;\n"
                                 "  ret;\n"
                                 "}\n";

#endif
