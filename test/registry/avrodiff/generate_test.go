package avrodiff

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"
)

// generator derives each choice from its seed and the position in the schema. Two generators with
// one seed therefore build the same valid schema, except for the choices that noise replaces.
type generator struct {
	seed  uint64
	noise *rand.Rand
}

func (g generator) pick(position string, choices ...string) string {
	if g.noise.IntN(25) == 0 {
		return choices[g.noise.IntN(len(choices))]
	}

	hash := fnv.New64a()
	hash.Write([]byte(position + choices[0]))
	return choices[rand.New(rand.NewPCG(g.seed, hash.Sum64())).IntN(len(choices))]
}

// name returns a full name, and the attributes that define it.
func (g generator) name(position string) (name, attributes string) {
	name = g.pick(position, "a.", "b.") + position + g.pick(position, "x", "x", "y")
	alias := g.pick(position, "unused", position+"x", "a."+position+"y")
	return name, fmt.Sprintf(`"name":%q,"aliases":[%q]`, name, alias)
}

func (g generator) record(position string) string {
	name, attributes := g.name(position)

	var fields []string
	for _, id := range []string{"f", "g", "h"} {
		at := position + id
		kind := g.nonNull(at, name)
		switch g.pick(at, "absent", "plain", "plain", "nullable", "default", "union") {
		case "absent":
			continue
		case "nullable":
			kind = `[` + kind + `,"null"]`
		case "default":
			kind = `["null",` + kind + `],"default":null`
		case "union":
			kind = `[` + g.enum(at+"u") + `,` + kind + `]`
		}

		fields = append(fields, fmt.Sprintf(`{"name":%q,"aliases":[%q],"type":%s}`,
			id+g.pick(at, "1", "1", "2"), id+g.pick(at, "3", "2"), kind))
	}

	// Java throws an exception for a field whose alias is its own name.
	list := strings.Join(fields, ",")
	for _, id := range []string{"f", "g", "h"} {
		list = strings.ReplaceAll(list, id+`2","aliases":["`+id+"2", id+`2","aliases":["`+id+"1")
	}

	return `{"type":"record",` + attributes + `,"fields":[` + list + `]}`
}

func (g generator) enum(position string) string {
	_, attributes := g.name(position)
	return `{"type":"enum",` + attributes + `,"symbols":` + g.pick(position, `["A"]`, `["B","A"]`, `["A","B","C"]`) +
		g.pick(position, `,"default":"A"}`, `}`)
}

func (g generator) nonNull(position, parent string) string {
	kind := g.pick(position, "primitive", "primitive", "logical", "array", "map", "enum", "fixed", "record", "parent")
	if len(position) > 3 {
		kind = "primitive"
	}

	switch kind {
	case "logical":
		return g.pick(position, `{"type":"int","logicalType":"date"}`,
			`{"type":"long","logicalType":"timestamp-millis"}`,
			`{"type":"bytes","logicalType":"decimal","precision":8,"scale":1}`,
			`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`)
	case "array":
		return `{"type":"array","items":` + g.nonNull(position+"i", parent) + `}`
	case "map":
		return `{"type":"map","values":` + g.nonNull(position+"i", parent) + `}`
	case "enum":
		return g.enum(position)
	case "fixed":
		_, attributes := g.name(position)
		return `{"type":"fixed",` + attributes + `,"size":` + g.pick(position, "4", "8") + `}`
	case "record":
		return g.record(position)
	case "parent":
		return `"` + parent + `"`
	}

	return `"` + g.pick(position, "boolean", "int", "long", "float", "double", "bytes", "string") + `"`
}

// generatePairs returns pairs of different schemas, each pair in both orders.
func generatePairs(seed uint64, count int) (pairs [][2]string) {
	noise := rand.New(rand.NewPCG(seed, 0))
	for len(pairs) < count {
		g := generator{seed: noise.Uint64(), noise: noise}
		a, b := g.record("T"), g.record("T")
		if a != b {
			pairs = append(pairs, [2]string{a, b}, [2]string{b, a})
		}
	}

	return pairs
}
