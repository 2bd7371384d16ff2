// Package auditlog converts the results in a Kafka response to audit log lines.
//
// Each package of handlers lists its administrative requests in a Table. Package kafka starts a
// Request for each of them, and router/internal/audit writes the lines.
package auditlog
