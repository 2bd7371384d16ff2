// Package schemafile reads schemas and their references as people write them, for "mrctl schema" and
// "mrctl apply".
package schemafile
