package bridge

// ApplySettingsToCluster exports applySettingsToCluster.
var ApplySettingsToCluster = (*Bridge).applySettingsToCluster
