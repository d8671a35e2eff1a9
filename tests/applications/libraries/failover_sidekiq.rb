# The two sides of Sidekiq's run with killed leaders: `push COUNT` and `work`. Each finished job adds its number to the file `done`.
require "sidekiq"

SENTINELS = ENV["SENTINELS"]&.split(",")&.map { { host: "127.0.0.1", port: Integer(_1) } }
REDIS = SENTINELS ? { url: "redis://slotcask/0", sentinels: SENTINELS, role: :master } : { url: "redis://127.0.0.1:#{ENV.fetch("PORT")}/0" }
Sidekiq.configure_client { |config| config.redis = REDIS }
Sidekiq.configure_server do |config|
  config.redis = REDIS
  config.logger.level = Logger::WARN
end

class Trace
  include Sidekiq::Worker

  def perform(number) = File.write("done", "#{number}\n", mode: "a")
end

if $PROGRAM_NAME == __FILE__
  exec("sidekiq", "-r", __FILE__, "-c", "10") if ARGV[0] == "work"
  (0...Integer(ARGV[1])).each_slice(10) do |numbers|
    attempts = 0
    begin
      Sidekiq::Client.push_bulk("class" => Trace, "args" => numbers.map { [_1] })
    rescue StandardError
      raise if (attempts += 1) == 300

      sleep 0.1
      retry
    end
  end
end
