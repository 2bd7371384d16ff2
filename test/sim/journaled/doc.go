// Package journaled tests the garbage collection and sealing of one engine.JournaledKV against a
// store.MemKV.
//
// A simulated cluster runs each collection and round without interruption. Here, commits, index
// flushes, crashes and the other maintenance also happen inside them, whenever they access the
// disk. The workload reuses keys, holds views and upgrades the storage format. Writes of sealed
// files fail, and their bits flip. Some seeds erase the counts of live bytes, which must cost no
// data.
package journaled
