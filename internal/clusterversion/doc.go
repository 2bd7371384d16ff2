// Package clusterversion holds the one rule by which backups, mirrors and "mrctl apply" refuse a
// cluster whose version is too old. Such a cluster would omit or ignore data without an error.
package clusterversion
