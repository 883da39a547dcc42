"""Has vLLM run its API server, engine and executors unchanged, with the worker of standin_worker.py and gloo in place of NCCL."""

import os

import torch
from vllm.platforms.interface import Platform, PlatformEnum


class StandInPlatform(Platform):
    _enum = PlatformEnum.OOT
    device_name = device_type = "cpu"
    dispatch_key = "CPU"
    dist_backend = "gloo"
    device_control_env_var = "STANDIN_DEVICES"

    def is_sleep_mode_available(self):
        return True

    @classmethod
    def import_kernels(cls):
        pass

    @classmethod
    def device_count(cls):
        return len(os.environ["SKEP_GPUS"].split(","))

    @classmethod
    def get_device_name(cls, device_id=0):
        return "stand-in"

    @classmethod
    def get_device_total_memory(cls, device_id=0):
        return 24 << 30

    @classmethod
    def is_pin_memory_available(cls):
        return False

    @classmethod
    def set_device(cls, device):
        pass

    @classmethod
    def inference_mode(cls):
        return torch.no_grad()

    @classmethod
    def manual_seed_all(cls, seed):
        pass

    @classmethod
    def check_and_update_config(cls, config):
        config.parallel_config.worker_cls = "standin_worker.StandInWorker"
        config.parallel_config.disable_custom_all_reduce = True
        config.scheduler_config.async_scheduling = False
        config.cache_config.enable_extensible_kv_cache = False
