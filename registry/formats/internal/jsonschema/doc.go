// Package jsonschema parses and compares JSON Schemas of drafts 4 to 2020-12, and validates records
// for encoding.
//
// The parser checks the form of each keyword, and accepts the form of any draft. Only the encoder
// uses github.com/santhosh-tekuri/jsonschema, because that library takes quadratic time to compile
// a schema. The encoder therefore has a lower limit on the size of a schema.
package jsonschema
