#!/usr/bin/env bash
# Generates the plain manifests from the chart, into packaging/kubernetes or the given directory.
set -euo pipefail
here=$(dirname "$0")
for file in backup disruptionbudget rollout-guard services statefulset; do
	text=$(helm template kvd "$here/kvd" --show-only "templates/$file.yaml" --set backup.enabled=true,rolloutGuard.allNamespaces=true)
	{
		echo "# Generated from packaging/helm/kvd by packaging/helm/manifests.sh."
		sed -e 1d -e '/^# Source: /d' -e '/^$/d' <<<"$text"
	} >"${1:-$here/../kubernetes}/$file.yaml"
done
