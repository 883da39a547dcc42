"""The modules and names of Modal's client, for alias.py."""

# The release whose names these are. Libraries compare it with the oldest release that they accept.
VERSION = "1.7.1"

# The module below skep that has each name, unless skep.app has it.
HOMES = {
    "_client.container_process": "ContainerProcess StreamReader StreamType StreamWriter",
    "_client.sandbox_files": "FileIO FileInfo FileType SandboxFilesystem",
    "app.alias": "main",
    "app.alias_client": "Client Config _profile config config_profiles logger user_config_path",
    "app.alias_runner": "deploy_app run_app",
    "app.classes": "Obj",
    "app.volume": "FileEntry FileEntryType",
}

# Skep's name, where it differs.
RENAMED = {"SandboxFilesystem": "Filesystem"}

# Libraries size their commands and their writes by these limits. Skep's own limits are no lower.
CONSTANTS = {
    "io_streams.MAX_BUFFER_SIZE": 2 << 20,
    "io_streams.TASK_COMMAND_ROUTER_MAX_BUFFER_SIZE": 16 << 20,
    "sandbox.ARG_MAX_BYTES": 64 << 10,
}

# The exceptions that skep.exception lacks, since Skep never raises them, by their base class.
NEVER_RAISED = {
    "Error": "ClientClosed ClusterError DataLossError FilesystemExecutionError LogsFetchError "
    "SandboxPaused SnapshotCreationError UnimplementedError VersionError WorkspaceManagementError",
    "Exception": "ModuleNotMountable UserCodeException",
    "RemoteError": "FunctionCallError",
    "SandboxFilesystemError": "SandboxFilesystemFileTooLargeError",
    "TimeoutError": "InteractiveTimeoutError MountUploadTimeoutError VolumeUploadTimeoutError",
    "UserWarning": "AsyncUsageWarning DeprecationError InternalAPIWarning PendingDeprecationError "
    "ServerWarning",
}

# Programs test for these names to recognize a client before release 1.0, so they must not exist.
REMOVED = ("Mount", "Stub", "build")

# Also has names of earlier 1.x releases, and the private names that libraries are known to use.
MODULES = {
    "": "App Client CloudBucketMount Cls Cluster Cron Dict Environment Error FilePatternMatcher "
    "Function FunctionCall Image NetworkFileSystem OutboundPolicy OutboundRoute Period Probe "
    "Proxy Queue Retries Sandbox SandboxSnapshot SchedulerPlacement Secret Server Tunnel Volume "
    "Workspace asgi_app batched billing clustered concurrent current_function_call_id "
    "current_input_id enable_output enter exit experimental fastapi_endpoint forward interact "
    "is_local method parameter sessioned types web_endpoint web_server wsgi_app",
    "__main__": "main",
    "_output": "OutputManager enable_output",
    "_tunnel": "Tunnel forward",
    "app": "App AppSandboxesManager LocalEntrypoint check_sequence",
    "billing": "BillingReportItem WorkspaceBillingReportItem workspace_billing_report",
    "call_graph": "InputInfo InputStatus",
    "client": "Client",
    "cloud_bucket_mount": "CloudBucketMount cloud_bucket_mounts_to_proto",
    "cls": "Cls Obj is_parameter parameter",
    "cluster": "Cluster",
    "config": "Config _profile config config_profiles config_set_active_profile logger "
    "user_config_path",
    "container_process": "ContainerProcess",
    "dict": "Dict DictManager",
    "environments": "Environment EnvironmentAppsManager EnvironmentBillingManager "
    "EnvironmentManager EnvironmentMembersManager EnvironmentRolesManager create_environment "
    "delete_environment list_environments update_environment",
    "exception": "AlreadyExistsError AsyncUsageWarning AuthError ClientClosed ClusterError ConflictError "
    "ConnectionError DataLossError DeprecationError DeserializationError Error ExecTimeoutError "
    "ExecutionError FilesystemExecutionError FunctionCallError FunctionTimeoutError ImageBuildError InputCancellation "
    "InteractiveTimeoutError InternalAPIWarning InternalError InternalFailure InvalidError "
    "LogsFetchError ModuleNotMountable PendingDeprecationError MountUploadTimeoutError NotFoundError OutputExpiredError "
    "PermissionDeniedError RemoteError RequestSizeError ResourceExhaustedError "
    "SandboxFilesystemDirectoryNotEmptyError SandboxFilesystemError "
    "SandboxFilesystemFileTooLargeError SandboxFilesystemIsADirectoryError "
    "SandboxFilesystemNotADirectoryError SandboxFilesystemNotFoundError "
    "SandboxFilesystemPathAlreadyExistsError SandboxFilesystemPermissionError SandboxPaused "
    "SandboxTerminatedError SandboxTimeoutError SerializationError ServerWarning ServiceError "
    "SnapshotCreationError TimeoutError UnimplementedError UserCodeException VersionError "
    "VolumeUploadTimeoutError WorkspaceManagementError simulate_preemption",
    "experimental": "AppInfo AppLifecycle ClusterInfo ClusterReservation ClusterReservationTask "
    "DockerfileSpec ImageBuilderVersion OutboundPolicy clustered get_app_lifecycle "
    "get_app_objects get_cluster_info get_fabric_peers get_local_input_concurrency image_delete "
    "list_cluster_reservations list_deployed_apps localized set_local_input_concurrency stop_app "
    "stop_fetching_inputs",
    "file_io": "FileIO FileWatchEvent FileWatchEventType",
    "file_pattern_matcher": "FilePatternMatcher",
    "functions": "Function FunctionAutoscalerManager FunctionCall FunctionStats",
    "gpu": "A100 A10G Any GPU_T H100 L4 L40S T4",
    "image": "Image ImageManager",
    "io_streams": "StreamReader StreamWriter",
    "mount": "Mount NonLocalMountError client_mount_name create_client_dependency_mounts "
    "create_client_mount module_mount_condition module_mount_ignore_condition "
    "python_standalone_mount_name",
    "network_file_system": "NetworkFileSystem",
    "object": "Object",
    "output": "OutputManager enable_output",
    "parallel_map": "AsyncInputPumper InputPreprocessor InputPumper SyncInputPumper "
    "SynchronizedQueue",
    "partial_function": "PartialFunction asgi_app batched clustered concurrent enter exit "
    "fastapi_endpoint localized method sessioned web_endpoint web_server wsgi_app",
    "proxy": "Proxy",
    "queue": "Queue QueueManager",
    "retries": "Retries RetryManager",
    "runner": "DeployResult deploy_app interactive_shell run_app serve_update",
    "running_app": "RunningApp running_app_from_layout",
    "sandbox": "Probe ProcessManager Sandbox SandboxConnectCredentials SandboxSnapshot "
    "SidecarContainer SidecarManager Tunnel",
    "sandbox.sandbox": "ProcessManager Sandbox SandboxEvents SandboxFilesystem SandboxSnapshot "
    "SidecarContainer SidecarManager",
    "sandbox_fs": "FileInfo FileType SandboxFilesystem",
    "schedule": "Cron Period Schedule",
    "scheduler_placement": "SchedulerPlacement",
    "secret": "Secret SecretManager",
    "server": "Server ServerAutoscalerManager",
    "serving": "serve_app",
    "snapshot": "SandboxSnapshot",
    "stream_type": "StreamType",
    "token_flow": "TokenFlow",
    "types": "AppInfo AppLifecycle AppState AppStats AuditEvent BillingReportItem "
    "CloudBucketMountInfo DictInfo EnvironmentBillingSummary FileEntry FileEntryType FileInfo "
    "FileType FileWatchEvent FileWatchEventType FunctionAutoscalerSettings FunctionCurrentStats "
    "FunctionInfo FunctionStats InputInfo InputStatus LogEntry LogSource MemberTokenInfo "
    "MetricDefinition MetricSeries MetricsSchema ObjectMetrics OutboundHeaderReplacement "
    "ProxyTokenInfo QueueInfo SandboxConnectCredentials SandboxEvent SandboxExecEvent "
    "SandboxGroupStats SandboxHTTPEvent SandboxRuntime SandboxState SandboxStats SandboxStatus "
    "SandboxTCPEvent SandboxTerminationReason SecretInfo ServerAutoscalerSettings "
    "ServerContainerInfo ServerInfo ServerSessionCredentials ServerStats ServiceUserInfo "
    "StatsPercentile StatsPercentileDistribution TimeSeriesPoint TokenData VolumeCreateOptions "
    "VolumeInfo VolumeMountInfo WorkspaceBillingSummary WorkspaceMemberInfo WorkspaceSettings",
    "volume": "AbstractVolumeUploadContextManager FileEntry FileEntryType Volume "
    "VolumeCreateOptions VolumeInfo VolumeManager VolumeUploadContextManager "
    "VolumeUploadContextManager2",
    "workspace": "AuditEvent ProxyTokenInfo TokenData Workspace WorkspaceAuditLogsManager "
    "WorkspaceBillingManager WorkspaceMemberInfo WorkspaceMemberTokenManager "
    "WorkspaceMembersManager WorkspaceProxyTokenManager WorkspaceServiceUserManager "
    "WorkspaceSettings WorkspaceSettingsManager",
}
