package lineage

import "github.com/multiraftd/multiraftd/test/testkit"

func init() { testkit.SetRapidDefaultSeed() }
