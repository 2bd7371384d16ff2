package raftcore

// QuorumSize returns the size of a majority of the given number of voters.
func QuorumSize(voters int) int { return voters/2 + 1 }
