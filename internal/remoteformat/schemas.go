package remoteformat

import "github.com/multiraftd/multiraftd/proto/recordbatch"

// SchemasName is the name of the file with the cluster's schema registry, which the metadata leader replaces.
const SchemasName = "schemas.json"

type schemasFile struct {
	Records []schemaRecord `json:"records"`
}

// schemaRecord is a record in the format of the registry's topic.
type schemaRecord struct {
	Key     string         `json:"key"`
	Value   []byte         `json:"value"`
	Headers []schemaHeader `json:"headers,omitempty"`
}

type schemaHeader struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

// EncodeSchemas returns the content of the file SchemasName.
func EncodeSchemas(records []recordbatch.Record) ([]byte, error) {
	var file schemasFile
	for _, r := range records {
		stored := schemaRecord{Key: string(r.Key), Value: r.Value}
		for _, h := range r.Headers {
			stored.Headers = append(stored.Headers, schemaHeader{h.Key, h.Value})
		}
		file.Records = append(file.Records, stored)
	}
	return encode(file)
}

// DecodeSchemas verifies the checksum. The caller must validate the records.
func DecodeSchemas(data []byte) (records []recordbatch.Record, err error) {
	var file schemasFile
	if err := decode(data, &file); err != nil {
		return nil, err
	}

	for _, stored := range file.Records {
		r := recordbatch.Record{Key: []byte(stored.Key), Value: stored.Value}
		for _, h := range stored.Headers {
			r.Headers = append(r.Headers, recordbatch.Header{Key: h.Key, Value: h.Value})
		}
		records = append(records, r)
	}
	return records, nil
}
