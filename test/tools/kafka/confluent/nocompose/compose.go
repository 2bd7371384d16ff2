// Package compose is a stub of the testcontainers package that Confluent's tests can use to start
// Kafka in Docker. We never enable that, and the stub avoids building the Docker client and its
// dependencies.
package compose

import "errors"

// ExecError holds the error, if any, of a Docker Compose command.
type ExecError struct{ Error error }

// LocalDockerCompose is a stub that starts nothing.
type LocalDockerCompose struct{}

// NewLocalDockerCompose returns a stub. The Confluent client's tests call it only if they are
// configured to start Kafka themselves.
func NewLocalDockerCompose([]string, string) *LocalDockerCompose { return &LocalDockerCompose{} }

// WithCommand ignores the command and returns c.
func (c *LocalDockerCompose) WithCommand([]string) *LocalDockerCompose { return c }

// Invoke always fails.
func (c *LocalDockerCompose) Invoke() ExecError {
	return ExecError{errors.New("no Docker is available: set the server address in testconf.json")}
}

// Down does nothing.
func (c *LocalDockerCompose) Down() ExecError { return ExecError{} }
