// Package async has the helpers for goroutines that several packages need: a sleep that ends with its
// context, a signal for any number of waiters, and loops that run in a bounded number of goroutines.
package async
