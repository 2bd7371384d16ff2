// Package uptime checks that what clients leave behind wears no cluster out. `make bench CASE=year` runs
// throwaway applications with shortened expiry, and `make bench CASE=memory` fills every limit under a real
// memory limit. Steady applications run beside both, and must see no error.
// test/bench/README.md describes the methods.
package uptime
