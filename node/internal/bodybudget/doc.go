// Package bodybudget limits the bytes of the HTTP request bodies that a node holds at one time.
//
// A body counts as it arrives, so that a client cannot reserve memory by announcing a size. It counts
// until its request ends, because a handler keeps the decoded form for that long. When the budget is
// used up, slow uploads give way to newer ones.
package bodybudget
