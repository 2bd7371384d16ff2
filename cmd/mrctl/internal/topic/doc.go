// Package topic implements "mrctl topic", which creates, lists, describes, alters, deletes and
// undeletes topics.
package topic
