package sim

// Early is what an office must not begin before (B3).
const Early Property = "an office starts with its own first entry (B3)"
