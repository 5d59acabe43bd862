#!/usr/bin/env bash
# Builds the manual into target/site. The pages are written for GitHub, so mdBook gets a copy with adapted links.
#   SOURCE_URL=URL   where links to source files lead, such as https://github.com/OWNER/ferrolb/blob/main; default: this checkout
set -euo pipefail
cd "$(dirname "$0")/.."

pages=(README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md docs/*.md docs/develop/*.md)
source_url=${SOURCE_URL:-file://${PWD// /%20}}

complete=true
for page in "${pages[@]}"; do
  if ! grep --quiet --fixed-strings "](../$page)" site/SUMMARY.md; then
    echo "site: $page is missing from the navigation; add it to site/SUMMARY.md" >&2
    complete=false
  fi
done
$complete

book=$(mktemp -d)
trap 'rm -rf "$book"' EXIT
mkdir "$book/src"
cp site/book.toml site/site.css "$book"
cp --recursive docs "$book/src"
sed 's|](\.\./|](|; s|(README\.md)|(index.md)|' site/SUMMARY.md >"$book/src/SUMMARY.md"

relative_links() { # page: the paths that it links to, without anchors
  grep --only-matching --perl-regexp '\]\(\K[^)#:\s]+(?=[)#])' "$1" | sort --unique
}

for page in "${pages[@]}"; do
  text=$(<"$page")
  while read -r link; do
    file=$(realpath --canonicalize-missing --relative-to=. "$(dirname "$page")/$link")
    if [ "$file" = README.md ]; then
      new=${link%README.md}index.md
    elif [[ $file == docs/* || " ${pages[*]} " == *" $file "* || ! -e $file ]]; then
      continue
    else
      new=$source_url/$file
    fi
    text=${text//"]($link)"/"]($new)"}
    text=${text//"]($link#"/"]($new#"}
  done < <(relative_links "$page")
  printf '%s\n' "$text" >"$book/src/${page/#README.md/index.md}"
done

MDBOOK_LOG=warn mdbook build "$book" --dest-dir "$PWD/target/site"
echo "site: target/site/index.html"
