# curl. See main.ts.
url=$1 authority=$2 body=$3
options='--silent --http2 --max-time 60 --output /dev/null'
size='%{size_download}'
# In parallel transfers, curl 7 sometimes loses the end of a download that it has received, so its count means nothing.
if curl --version | grep -q '^curl 7'; then size=$(wc -c < "$body"); fi
# First a refusal alone, because the frames of other requests can wake a transfer that hangs.
curl $options --show-error --noproxy '*' --cacert "$authority" --data-binary "@$body" "${url}forbid" || exit
set --
for action in download upload cancel refuse forbid; do
  [ $# -eq 0 ] || set -- "$@" --next
  set -- "$@" $options --noproxy '*' --cacert "$authority" "$url$action?[1-4]"
  case $action in
    download) set -- "$@" --write-out "download %{http_code} $size%{errormsg}\n" ;;
    cancel) set -- "$@" --max-filesize 1 --write-out 'cancel\n' ;;
    *) set -- "$@" --data-binary "@$body" --write-out "$action %{http_code}%{errormsg}\n" ;;
  esac
done
# curl 8 resets a refused upload itself, and then reports that.
curl --parallel "$@" | sed 's|HTTP/2 stream [0-9]* reset by curl.*||'
