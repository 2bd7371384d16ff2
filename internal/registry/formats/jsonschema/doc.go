// Package jsonschema parses and compares JSON Schemas of drafts 4 to 2020-12.
//
// The package checks the form of each keyword, and accepts the form of any draft. It never
// validates a record or compiles a pattern. It does not use github.com/santhosh-tekuri/jsonschema,
// whose compiler takes quadratic time and compiles all metaschemas whenever a process starts.
package jsonschema
