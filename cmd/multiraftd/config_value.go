package main

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// nearKeys ends the complaint about a key with those that are like it.
func nearKeys(key string) string {
	var names []string
	for _, s := range allSettings {
		names = append(names, s.name)
	}
	if meant := cliutil.Meant(strings.ReplaceAll(key, "_", "-"), names); meant != "" {
		return meant
	}
	return "; valid configuration keys are the flags of multiraftd start"
}

// nearVariables is nearKeys for the environment.
func nearVariables(name string) string {
	var names []string
	for _, s := range allSettings {
		names = append(names, envPrefix+strings.ToUpper(strings.ReplaceAll(s.name, "-", "_")))
	}
	return cliutil.Meant(name, names)
}

// textOf returns a value as it is written, as the environment and a flag give it: to YAML a rack called 1.10
// is the number 1.1. For a setting that is a list, a YAML list is one value. fault says what is wrong with what is none.
func textOf(n *yaml.Node, list bool) (text, fault string) {
	n = target(n)
	switch {
	case n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null":
		return n.Value, ""
	case n.Kind == yaml.ScalarNode:
		return "", "the setting has no value; write \"\" to set it to the empty string"
	case !list:
		return "", "want one value, not a YAML list or mapping"
	case n.Kind == yaml.MappingNode:
		return pairs(n)
	}
	var parts []string
	for _, part := range n.Content {
		if part = target(part); part.Kind == yaml.MappingNode {
			text, fault = pairs(part)
		} else {
			text, fault = textOf(part, false)
		}
		if fault != "" {
			return "", "invalid list element: " + fault
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ","), ""
}

// pairs writes 1: host:port as a flag has it, 1=host:port.
func pairs(n *yaml.Node) (text, fault string) {
	var parts []string
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, fault := textOf(n.Content[i], false)
		if fault != "" {
			return "", fault
		}
		value, fault := textOf(n.Content[i+1], false)
		if fault != "" {
			return "", fault
		}
		parts = append(parts, key+"="+value)
	}
	return strings.Join(parts, ","), ""
}

func target(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
