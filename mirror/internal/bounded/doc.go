// Package bounded limits the duration and the concurrency of a mirror's requests to either cluster.
package bounded
