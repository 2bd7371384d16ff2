package main

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// suggestKeys returns a suffix for an "unknown key" error that lists similar keys.
func suggestKeys(key string) string {
	var names []string
	for _, s := range allSettings {
		names = append(names, s.name)
	}
	if meant := cliutil.SuggestSimilar(strings.ReplaceAll(key, "_", "-"), names); meant != "" {
		return meant
	}
	return "; valid configuration keys are the flags of multiraftd start"
}

// suggestEnvVars returns a suffix for an "unknown environment variable" error that lists similar
// variables.
func suggestEnvVars(name string) string {
	var names []string
	for _, s := range allSettings {
		names = append(names, envPrefix+strings.ToUpper(strings.ReplaceAll(s.name, "-", "_")))
	}
	return cliutil.SuggestSimilar(name, names)
}

// yamlText returns a YAML value as the literal text that a flag or environment variable would
// carry. Decoding it as YAML would turn a rack named 1.10 into the number 1.1. If list is true, a
// YAML list or mapping is joined with commas. fault is set if the value is invalid.
func yamlText(n *yaml.Node, list bool) (text, fault string) {
	n = resolveAlias(n)
	switch {
	case n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null":
		return n.Value, ""
	case n.Kind == yaml.ScalarNode:
		return "", "the setting has no value; write \"\" to set it to the empty string"
	case !list:
		return "", "want one value, not a YAML list or mapping"
	case n.Kind == yaml.MappingNode:
		return yamlPairsText(n)
	}
	var parts []string
	for _, part := range n.Content {
		if part = resolveAlias(part); part.Kind == yaml.MappingNode {
			text, fault = yamlPairsText(part)
		} else {
			text, fault = yamlText(part, false)
		}
		if fault != "" {
			return "", "invalid list element: " + fault
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ","), ""
}

// yamlPairsText converts a YAML mapping such as "1: host:port" to the flag syntax "1=host:port".
func yamlPairsText(n *yaml.Node) (text, fault string) {
	var parts []string
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, fault := yamlText(n.Content[i], false)
		if fault != "" {
			return "", fault
		}
		value, fault := yamlText(n.Content[i+1], false)
		if fault != "" {
			return "", fault
		}
		parts = append(parts, key+"="+value)
	}
	return strings.Join(parts, ","), ""
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
