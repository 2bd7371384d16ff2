package main

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// suggestSimilarConfigKeys returns a suffix for an "unknown key" error that lists similar keys.
func suggestSimilarConfigKeys(key string) string {
	if hint := kafkaKeyHint(key, func(setting string) string { return setting }); hint != "" {
		return hint
	}

	var names []string
	for _, s := range allSettings {
		names = append(names, s.name)
	}
	if meant := cliutil.FormatDidYouMean(strings.ReplaceAll(key, "_", "-"), names); meant != "" {
		return meant
	}
	return "; valid configuration keys are the flags of multiraftd start"
}

// suggestSimilarEnvVars returns a suffix for an "unknown environment variable" error that lists
// similar variables.
func suggestSimilarEnvVars(name string) string {
	if hint := kafkaKeyHint(strings.TrimPrefix(name, envPrefix), envVarName); hint != "" {
		return hint
	}

	var names []string
	for _, s := range allSettings {
		names = append(names, envVarName(s.name))
	}
	return cliutil.FormatDidYouMean(name, names)
}

// yamlValueToFlagText returns a YAML value as the literal text that a flag would carry. It does not
// decode the value, because that would turn a rack named 1.10 into the number 1.1. If allowList is
// true, the elements of a YAML list or mapping are joined with commas. problem is an error message
// if the value is invalid.
func yamlValueToFlagText(n *yaml.Node, allowList bool) (text, problem string) {
	n = resolveYAMLAlias(n)
	switch {
	case n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null":
		return n.Value, ""
	case n.Kind == yaml.ScalarNode:
		return "", "the setting has no value; write \"\" to set it to the empty string"
	case !allowList:
		return "", "want one value, not a YAML list or mapping"
	case n.Kind == yaml.MappingNode:
		return yamlMappingToFlagText(n)
	}

	var parts []string
	for _, part := range n.Content {
		part = resolveYAMLAlias(part)
		if part.Kind == yaml.MappingNode {
			text, problem = yamlMappingToFlagText(part)
		} else {
			text, problem = yamlValueToFlagText(part, false)
		}

		if problem != "" {
			return "", "invalid list element: " + problem
		}
		parts = append(parts, text)
	}

	return strings.Join(parts, ","), ""
}

// yamlMappingToFlagText converts a YAML mapping such as "1: host:port" to the flag syntax
// "1=host:port".
func yamlMappingToFlagText(n *yaml.Node) (text, problem string) {
	var parts []string
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, problem := yamlValueToFlagText(n.Content[i], false)
		if problem != "" {
			return "", problem
		}

		switch value := resolveYAMLAlias(n.Content[i+1]); {
		case value.Kind != yaml.ScalarNode:
			return "", fmt.Sprintf("the entry %q needs one value, not a YAML list or mapping; "+
				"join SASL mechanisms with +", key)
		case value.ShortTag() == "!!null":
			return "", fmt.Sprintf("the entry %q has no value; write NAME: VALUE, with a space after the colon", key)
		default:
			parts = append(parts, key+"="+value.Value)
		}
	}
	return strings.Join(parts, ","), ""
}

func resolveYAMLAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
