package holdfast.internal.rpc;

/** The calls that the client makes. */
public enum Method {
  ACQUIRE("LockService/Acquire", "acquire"),
  CANCEL("LockService/Cancel", "cancel"),
  RELEASE("LockService/Release", "release"),
  OPEN_SESSION("LockService/OpenSession", ""),
  KEEP_ALIVE("LockService/KeepAlive", ""),
  END_SESSION("LockService/EndSession", ""),
  SIGN_TOKEN("LockService/SignToken", ""),
  GET_LOCK("LockService/GetLock", ""),
  GET_STATUS("LockService/GetStatus", ""),
  CLUSTER_STATUS("LockService/ClusterStatus", ""),
  INSPECT_LOCK("DiagnosticsService/InspectLock", ""),
  CONFIRM_RUN("RunService/ConfirmRun", "confirmRun"),
  MARK_OVERDUE("JobService/MarkOverdue", ""),
  REFUND_PERIOD("PeriodService/RefundPeriod", "");

  final String path;

  /** The call's key in a frame, or "" if it is always unary. */
  final String frame;

  Method(String name, String frame) {
    this.path = "/holdfast.v1." + name;
    this.frame = frame;
  }
}
