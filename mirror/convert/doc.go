// Package convert holds the decisions of a mirror's copier. A [Cursor] turns the fetch responses
// for one source partition into conditional appends, and a [Checkpoint] holds back committed
// offsets until their records have been copied.
//
// The package has no clock, goroutine or I/O, so the simulator runs it unchanged. The source is not
// trusted: every response is validated, and converting one takes bounded memory.
package convert
