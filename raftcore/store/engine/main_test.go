package engine

import (
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func init() { testkit.SetRapidDefaultSeed() }

var must = storetest.Must
