package remoteformat

import "time"

// CatalogName is the name of the Catalog, which the metadata leader replaces.
const CatalogName = "topics.json"

// Catalog lists the topics that are or were tiered, without deleted ones.
type Catalog struct {
	Cluster string `json:"cluster_id"`
	// Recovery is the cluster's recovery number. Only an Index with the same number is valid.
	Recovery  uint64    `json:"recovery"`
	WrittenAt time.Time `json:"written_at"`
	Topics    []Topic   `json:"topics"`
}

// Topic is a topic in a Catalog. A retention of 0 is unlimited.
type Topic struct {
	Name            string            `json:"name"`
	ID              uint64            `json:"id"`
	Partitions      int               `json:"partitions"`
	Replicas        uint32            `json:"replicas"`
	RetentionMillis int64             `json:"retention_ms"`
	RetentionBytes  int64             `json:"retention_bytes"`
	Settings        map[string]string `json:"settings"`
}

// Encode returns the file's content.
func (c *Catalog) Encode() ([]byte, error) { return encode(c) }

// DecodeCatalog verifies the checksum. The caller must validate the topics.
func DecodeCatalog(data []byte) (*Catalog, error) {
	c := new(Catalog)
	return c, decode(data, c)
}
