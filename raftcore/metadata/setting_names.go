package metadata

import "github.com/multiraftd/multiraftd/internal/topicsetting"

// Only the tests of actors/controller use these names. Other code uses package topicsetting.
const (
	SettingLeadersPreference   = topicsetting.LeadersPreference
	SettingRemoteStorageEnable = topicsetting.RemoteStorageEnable
)
