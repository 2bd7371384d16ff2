package flagvalue

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

// SetLocalRetention parses text as a local retention time or size, depending on the name of the
// setting. It stores the limit in config, and turns tiered storage on there.
func SetLocalRetention(config map[string]string, name, text string) error {
	if _, isSet := config[name]; isSet {
		return fmt.Errorf("the setting %s sets the same limit", name)
	}

	enable, isSet := config[topicsetting.RemoteStorageEnable]
	if isSet && !strings.EqualFold(strings.TrimSpace(enable), "true") {
		return fmt.Errorf("local retention has no effect unless %s is true", topicsetting.RemoteStorageEnable)
	}

	limit, err := ParseSize(text)
	if name == topicsetting.LocalRetentionMs {
		age, ageErr := ParseRetentionTime(text)
		limit, err = age.Milliseconds(), ageErr
	}
	if err != nil {
		return err
	}

	if limit == 0 {
		limit = -2 // Kafka's value for no limit other than the topic's retention
	}
	config[name], config[topicsetting.RemoteStorageEnable] = strconv.FormatInt(limit, 10), "true"
	return nil
}
