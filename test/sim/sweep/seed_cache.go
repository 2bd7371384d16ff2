package sweep

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// seedCache remembers the seed that last detected each mutation. That seed is only tried first, so an
// outdated entry cannot change the result.
type seedCache struct {
	path  string // empty if the cache is not saved
	seeds map[string]uint64
}

func loadSeedCache(path string) (*seedCache, error) {
	c := &seedCache{path: path, seeds: map[string]uint64{}}
	data, err := os.ReadFile(path)
	if path == "" || errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}

	if err == nil {
		err = json.Unmarshal(data, &c.seeds)
	}
	if err != nil {
		return nil, fmt.Errorf("read the seed cache %s, which you can delete: %w", path, err)
	}
	return c, nil
}

// lookUp returns the cached seed of o's mutation, if it is one of o's seeds.
func (c *seedCache) lookUp(o Options) (uint64, bool) {
	seed, ok := c.seeds[o.MutationName]
	return seed, ok && seed >= o.FirstSeed && seed-o.FirstSeed < o.SeedCount
}

func (c *seedCache) save(mutation string, seed uint64) error {
	if c.path == "" {
		return nil
	}

	c.seeds[mutation] = seed
	data, err := json.MarshalIndent(c.seeds, "", "\t")
	if err != nil {
		return err
	}
	if err := os.WriteFile(c.path+".new", data, 0o644); err != nil {
		return err
	}
	return os.Rename(c.path+".new", c.path)
}
