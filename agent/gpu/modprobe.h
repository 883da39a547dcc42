/* Loads NVIDIA's unified memory module. After a boot, /dev/nvidia-uvm is often missing until root
 * first uses CUDA, and a process in a cell cannot load the module.
 *
 * Thread: any; blocks for as long as the driver takes. */
#ifndef AGENT_GPU_MODPROBE_H
#define AGENT_GPU_MODPROBE_H

#define MODPROBE_UVM_NODE "/dev/nvidia-uvm"

/* Runs `nvidia-modprobe -u -c 0` from PATH. A failure shows in the CUDA check that follows. */
void modprobe_uvm(void);

#endif
