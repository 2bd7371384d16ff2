// Package churn creates the state that finished Kafka applications leave behind, with as few requests as
// possible. A refusal is returned as a *kerr.Error.
package churn
