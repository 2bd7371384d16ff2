// Package schema implements "mrctl schema", which manages the schema registry through its REST API.
package schema
