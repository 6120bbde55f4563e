package holdfast.internal.rpc;

/** Passes a session's calls to an engine, and their results back to the channel. */
final class EngineCarrier implements Carrier {
  private final Channel channel;
  private final Rpc rpc;
  private final Engine engine;

  EngineCarrier(Channel channel, Rpc rpc, Engine engine) {
    this.channel = channel;
    this.rpc = rpc;
    this.engine = engine;
  }

  @Override
  public void send(Call call) {
    try {
      engine.send(call.method, channel.request("," + call.fields), new CallDelivery(call));
    } catch (OutOfMemoryError e) {
      channel.failed(call, this, RpcException.unavailable("the process is out of memory", e));
    }
  }

  private final class CallDelivery implements Engine.Delivery {
    private final Call call;

    CallDelivery(Call call) {
      this.call = call;
    }

    @Override
    public boolean isPending() {
      return call.isPendingOn(EngineCarrier.this);
    }

    @Override
    public long timeout() {
      return rpc.callTimeout(call.failures.get());
    }

    @Override
    public void onSettled(Runnable action) {
      call.reply().onSet(action);
    }

    @Override
    public void queued() {
      channel.queued(call);
    }

    @Override
    public void succeeded(Json response) {
      channel.succeeded(call, response);
    }

    @Override
    public void failed(RpcException error) {
      channel.failed(call, EngineCarrier.this, error);
    }
  }
}
