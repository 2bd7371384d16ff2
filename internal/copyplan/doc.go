// Package copyplan lists the kinds of state that a cluster has, and what each way of copying topics does
// with each kind.
//
// A command that copies records plans first. If it cannot copy something that belongs to them, it
// returns an [Obstacle] before it creates anything. The obstacle names the flag that gives up that
// kind of state.
package copyplan
