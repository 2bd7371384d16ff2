// Package journaled tests the garbage collection of one store.JournaledKV against a store.MemKV.
//
// A simulated cluster runs each collection without interruption. Here, commits, index flushes and
// crashes also happen inside a collection, whenever it reads or deletes something. The workload
// reuses keys, holds views and upgrades the storage format. Some seeds erase the counts of live
// bytes, which must cost no data.
package journaled
