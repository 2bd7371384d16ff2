package main

import (
	"fmt"
	"os"
	"regexp"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/internal/yamlfile"
)

// propertyPattern matches the key of a line in a Java properties file.
var propertyPattern = regexp.MustCompile(`(?:^|\s)([a-z][a-z.]*)=`)

// applyConfigFile applies the settings in the named configuration file. If the file cannot be read
// or parsed, fileErr holds the error message.
func (e mergedSettings) applyConfigFile(name string) (problems []string, fileErr string) {
	root, secondLine, err := readYAML(name)
	if err != nil {
		return nil, fmt.Sprintf("--config %s: %v", name, err)
	}

	bad := func(line int, format string, args ...any) {
		problems = append(problems, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
	}
	if secondLine > 0 {
		bad(secondLine,
			"a second YAML document begins here, and its settings would be ignored: remove this document separator")
	}

	switch {
	case root == nil:
		return problems, ""
	case root.Kind != yaml.MappingNode:
		bad(root.Line, "the configuration file must have one setting per line, such as rack: r1")

		// YAML reads a Java properties file, such as Kafka's server.properties, as a single string.
		for _, match := range propertyPattern.FindAllStringSubmatch(root.Value, -1) {
			if !isSetting(match[1]) {
				problems = append(problems,
					fmt.Sprintf("%s: unknown key %q%s", name, match[1], suggestSimilarConfigKeys(match[1])))
			}
		}
		return problems, ""
	}

	lines := map[string]int{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key := root.Content[i]
		n := root.Content[i+1]
		if key.Kind != yaml.ScalarNode || !isSetting(key.Value) || key.Value == "config" {
			bad(key.Line, "unknown key %q%s", key.Value, suggestSimilarConfigKeys(key.Value))
			continue
		}
		if before, twice := lines[key.Value]; twice {
			bad(key.Line, "%s is already set on line %d", key.Value, before)
			continue
		}

		lines[key.Value] = key.Line
		text, problem := yamlValueToFlagText(n, findSetting(key.Value).isList)
		if problem != "" {
			bad(key.Line, "%s: %s", key.Value, problem)
			continue
		}
		e[key.Value] = settingValue{text, fmt.Sprintf("%s:%d", name, key.Line)}
	}

	return problems, ""
}

// readYAML is [yamlfile.Parse] for the named file.
func readYAML(name string) (root *yaml.Node, secondLine int, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, 0, err
	}
	return yamlfile.Parse(data)
}
