package jobtime

// SkippedSuffix follows an occurrence in the key of work that was skipped, because other work had
// that occurrence. The success of the other work does not settle this failure to start.
const SkippedSuffix = " (skipped)"
