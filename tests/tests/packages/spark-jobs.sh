#!/bin/sh
# A user's first session with an unpacked package, in a private mount namespace.
# Leaves the results in scala.json and python.json in HOME.
set -eux
prefix=$1 repository=$2 spark=$3 python=$4
cd "$HOME"

mkdir spark
mount --bind "$spark" spark
mount -t tmpfs hidden "$repository"
export PATH="$prefix/bin:$PATH" SPARK_HOME="$HOME/spark" DOYEN_URL="http://127.0.0.1:$HTTP_PORT"
# Any download fails.
export DOYEN_MAVEN_CENTRAL="file://$HOME/nothing"
examples=$prefix/share/doyen/examples

java -XX:TieredStopAtLevel=1 -cp "$(doyen jvm classpath)" scala.tools.nsc.Main -usejavacp \
    -encoding UTF-8 -d count.jar "$examples/jvm/src/main/scala/examples/WordCount.scala"
doyen server --config "$prefix/share/doyen/deploy/doyen.conf" \
    --set "doyen.data-dir=$HOME/data" \
    --set "spark.jobserver.port=$HTTP_PORT" --set "akka.remote.netty.tcp.port=$CLUSTER_PORT" \
    --set "spark.context-settings.python.executable=$python" \
    --set spark.context-settings.context-init-timeout=300s &

doyen upload count.jar
doyen upload "$examples/wordcount/example_jobs/word_count.py"
doyen contexts create tour
input='input.strings=["to be or not to be"]'
doyen submit count examples.WordCount --context tour --set "$input" --wait >scala.json
doyen submit word_count word_count.WordCountSparkSessionJob --context tour --set "$input" --wait >python.json
