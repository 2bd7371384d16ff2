// Package registryapi serves Confluent's Schema Registry REST API.
//
// Package registry makes the decisions. This package checks the client's permissions, and reads and
// writes the topic _schemas under the node's own identity. It does not authenticate: the context of
// each request must identify the client with access.ContextWithCaller.
package registryapi
