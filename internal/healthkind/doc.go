// Package healthkind names the kinds of health findings, which are sent in HealthReason.kind.
//
// Programs select findings by these values, so a value never changes. docs/monitoring.md lists
// them.
package healthkind
