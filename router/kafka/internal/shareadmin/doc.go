// Package shareadmin serves Kafka's admin requests for share groups and their offsets.
//
// Only a group's coordinator serves them, because only it knows the members. Package groups calls
// the Handler for ListGroups and DeleteGroups. Group configs are in package admin.
package shareadmin
