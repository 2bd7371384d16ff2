package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// propertyPattern matches the key of a line in a Java properties file.
var propertyPattern = regexp.MustCompile(`(?:^|\s)([a-z][a-z.]*)=`)

// applyConfigFile applies the settings in the named configuration file. If the file cannot be read
// or parsed, fileErr holds the error message.
func (e mergedSettings) applyConfigFile(name string) (problems []string, fileErr string) {
	root, second, err := readYAML(name)
	if err != nil {
		return nil, fmt.Sprintf("--config %s: %v", name, err)
	}

	bad := func(line int, format string, args ...any) {
		problems = append(problems, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
	}
	if second != nil {
		bad(second.Line,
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

// readYAML returns the root of the file's first YAML document, or nil if the file is empty.
// secondDoc is the file's second YAML document, if it has one.
func readYAML(name string) (root, secondDoc *yaml.Node, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, err
	}

	var documents [2]yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for i := 0; i < len(documents) && err == nil; i++ {
		err = decoder.Decode(&documents[i])
	}

	switch {
	case err == nil:
		secondDoc = &documents[1]
	case !errors.Is(err, io.EOF):
		return nil, nil, fmt.Errorf("%w%s", err, yamlErrorHint(data))
	}

	if len(documents[0].Content) > 0 {
		root = documents[0].Content[0]
	}
	return root, secondDoc, nil
}

// yamlMistakeHints lists common mistakes that make a file invalid YAML, such as characters left by
// copy and paste. Each entry has a pattern and the hint to print.
var yamlMistakeHints = []struct {
	at   *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`(?m)^ *\t`), "the line begins with a tab: indent YAML with spaces"},
	{regexp.MustCompile("\u00a0"),
		"the line contains a no-break space, often copied from a web page: replace it with a normal space"},
	{regexp.MustCompile("(?m)^```"), "the line is a Markdown code fence, not YAML: remove it"},
}

// yamlErrorHint returns a hint to append to a YAML parse error. The hint points out a cause that is
// hard to see, such as a tab or a no-break space. The result is "" if no such cause is found.
func yamlErrorHint(data []byte) string {
	if !utf8.Valid(data) {
		return ": the file is not UTF-8; save it with UTF-8 encoding"
	}

	for _, c := range yamlMistakeHints {
		if found := c.at.FindIndex(data); found != nil {
			return fmt.Sprintf(": line %d: %s", 1+bytes.Count(data[:found[0]], []byte("\n")), c.what)
		}
	}
	return ""
}
