# Sidekiq, with the same jobs and arguments as the Python applications in this folder.
require "sidekiq"
require "sidekiq/api"

URL = ENV["REDIS_URL"] = ENV.fetch("QUEUE_URL")
FOLDER = ENV.fetch("QUEUE_FOLDER")
Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 1

def append(file, line) = File.write("#{FOLDER}/#{file}", "#{line}\n", mode: "a")

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(name)
    append("runs", "#{name} #{URL} #{Time.now.to_f}")
    is_first = name == "flaky" && File.read("#{FOLDER}/runs").scan("flaky ").one?
    raise "the first attempt fails" if is_first
    # Sidekiq does not store results, so the job does.
    Sidekiq.redis { |store| store.lpush("result", name.upcase) } if name == "plain"
  end
end

return if Sidekiq.server?

if ARGV.empty?
  began = Time.now.to_f
  Job.perform_in(1, "delayed")
  %w[flaky plain].each { |name| Job.perform_async(name) }
  _, result = Sidekiq.redis { |store| store.brpop("result", timeout: 30) }
  raise "the statistics list no queue" unless Sidekiq::Stats.new.queues.key?("default")
  puts "#{began} #{result}"
else
  (ARGV[0].to_i...ARGV[1].to_i).each do |number|
    Job.perform_async(number.to_s)
    append("acknowledged", number)
  end
end
