"""Gates, which check fencing tokens at the resource."""
