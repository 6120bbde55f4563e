"""The order of acquires that travel on separate connections."""

from types import SimpleNamespace

from holdfast._network.unary_order import AcquireOrder
from holdfast._rpc.transport import Call


def test_a_queue_read_before_a_grant_confirms_no_later_wait():
    started, timers = [], []
    worker = SimpleNamespace(call_later=lambda delay, run: timers.append(run))
    order = AcquireOrder(worker, "7", started.append, lambda call: None)
    calls = [Call("Acquire", "", lambda result: None) for _ in range(3)]
    for call in calls:
        call.lock, call.waits = "jobs", True
        order.add(call)
    one_waiter = {"lock": {"queue": [{"sessionId": "7"}]}}

    def read_queue():
        timers.pop()()
        return started.pop()

    read_queue().on_result(one_waiter)
    assert started == calls[:2]

    # This read lists only the first call, whose grant overtakes the answer.
    late = read_queue()
    order.remove(calls[0])
    late.on_result(one_waiter)
    assert started == calls[:2]

    read_queue().on_result(one_waiter)
    assert started == calls
