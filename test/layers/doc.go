// Package layers checks the project's structure by parsing its source. It enforces which packages
// may import which, which packages must not use clocks, goroutines or randomness, and the maximum
// size of packages, types and files, and it rejects test failure messages without words. It also
// checks the documentation: links, the error table in docs/errors.md and the list of health
// findings.
//
// The package contains only tests. The rules are the tables in imports_test.go and layers_test.go.
// Any change that relaxes a rule needs a comment with the reason.
//
// Only the check for iteration over maps (maporder_test.go) uses type information and the go
// command. The other checks see syntax only, so they miss a clock that is reached through another
// package. Code review and the simulator must catch that.
package layers
