// Package recoveryid defines how disaster recoveries affect the IDs that a cluster allocates.
package recoveryid
