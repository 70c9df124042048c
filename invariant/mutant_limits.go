package invariant

// FollowerLocksCut makes a follower's scan take the locks up to its limit for all locks (rule G5).
// The simulator reaches that limit only if test/limits has shrunk it.
const FollowerLocksCut Mutant = "FollowerLocksCut"
