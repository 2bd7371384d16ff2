package grpc

import (
	"testing"
)

func TestConfigFlagParsing(t *testing.T) {
	var a comparedConfigs
	if err := a.Set("one=bin --trace-ratio 0.01"); err != nil || a[0].name != "one" || a[0].binDir != "bin" ||
		len(a[0].flags) != 2 {
		t.Errorf("Set(config with flags) gave %+v, %v, want name one, binDir bin and 2 flag arguments", a, err)
	}

	err := a.Set("two=A=1 B=x=y bin")
	if err != nil || a[1].binDir != "bin" || len(a[1].env) != 2 || a[1].env[1] != "B=x=y" || len(a[1].flags) != 0 {
		t.Errorf("Set(config with environment) gave %+v, %v, want a second config with binDir bin, "+
			"env [A=1 B=x=y] and no flags", a, err)
	}

	for _, bad := range []string{"", "one", "=bin", "one=", "one=A=1"} {
		if a.Set(bad) == nil {
			t.Errorf("Set(%q) succeeded, want an error", bad)
		}
	}
}

func TestPerConfigCountsAcceptsOneOrMany(t *testing.T) {
	c := perConfigCounts{48}
	if c.forConfig(1) != 48 || c.Set("10, 1000") != nil || c.forConfig(0) != 10 || c.forConfig(1) != 1000 ||
		c.Set("10,") == nil {
		t.Fatalf("perConfigCounts = %v, want a single count to apply to every config, \"10, 1000\" to set one each, "+
			"and \"10,\" to fail", c)
	}
}

func TestCombineResultsOfConcurrentLoads(t *testing.T) {
	each := []loadResults{{Records: 10, RecordsPerS: 5}, {Records: 20, RecordsPerS: 7}}
	each[0].Latency.P99, each[1].Latency.P99 = 9, 4
	if all := combineResults(each); all.Records != 30 || all.RecordsPerS != 12 || all.Latency.P99 != 9 {
		t.Fatalf("combineResults = %+v, want 30 records, 12 records/s and p99 9", all)
	}
}
