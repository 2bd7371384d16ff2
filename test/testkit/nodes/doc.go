// Package nodes starts clusters of real nodes in the test's process. Inside
// testkit.WithFakeClock, the nodes and their clients use the test's in-memory network.
//
// Each node has an in-memory store and a reserved loopback address for each of its four listeners.
// It uses the production election timeout of 1 s, because a shorter one causes spurious elections
// on a busy machine. Pass WithDiskStore to store data on disk, or an Option to change any other
// setting.
package nodes
