# shellcheck shell=bash
# Installs clients for the scripts that source this file, unless the same versions are there.

# fetch_jars POM DIRECTORY
fetch_jars() {
  cmp -s "$1" "$2/installed" && return
  rm -rf "$2"
  mvn --quiet --batch-mode --file "$1" dependency:copy-dependencies -DoutputDirectory="$2"
  cp "$1" "$2/installed"
}

# install_confluent_kafka DIRECTORY: creates a virtual environment
install_confluent_kafka() {
  local client
  client=$(grep '^confluent-kafka==' "$(dirname "${BASH_SOURCE[0]}")/python/requirements.txt")
  grep -qsxF "$client" "$1/installed" && return
  python3 -m venv --clear "$1"
  "$1/bin/python" -m pip install --quiet --disable-pip-version-check "$client"
  echo "$client" > "$1/installed"
}
