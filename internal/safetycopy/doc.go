// Package safetycopy records the progress of a disaster recovery next to the copy of the data that precedes it.
//
// The store cannot hold that progress, because undoing a recovery replaces the store. The top level of the data
// directory cannot either, because earlier releases refuse unknown files there.
package safetycopy
